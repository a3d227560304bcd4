name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # The lab boots containers and attaches loop devices. Its cache is a volume, because overlayfs cannot be an upper layer.
      options: --init --privileged --cgroupns=host
      volumes:
        - /dev:/dev
        - /var/cache/hotspare-lab
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-node@v4
        with:
          node-version-file: .node-version
      - run: rustup component add clippy rustfmt
      - run: make test test-ci

  packages:
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    # Packages depend on the C library that built them, and Debian 12 has the oldest supported one.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: make lintian
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.architecture }}
          path: target/deb/*.deb
          if-no-files-found: error

  witness:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: make witness
      - uses: actions/upload-artifact@v4
        with:
          name: witness
          path: target/witness/*/hotspare
          if-no-files-found: error

  release:
    if: startsWith(github.ref, 'refs/tags/')
    needs: test
    strategy:
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04 }
          - { machine: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: make dist ARCH=${{ matrix.machine }}
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.machine }}
          path: target/dist
          if-no-files-found: error

  nix:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: cachix/install-nix-action@v31
        with:
          enable_kvm: true
      - run: nix flake check --print-build-logs --no-update-lock-file

  proof:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: make proof

  rustdoc:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: cargo doc --locked --workspace --no-deps
        env:
          RUSTDOCFLAGS: -D warnings

  manual:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: make book
      - uses: actions/upload-artifact@v4
        with:
          name: manual
          path: target/book
          if-no-files-found: error
