#!/usr/bin/env bash
# Installs missing tools on Debian. Each argument selects a set of tools; the default is `check unit`.
# With `--list` as the first argument, it only prints the packages of those sets.
set -euo pipefail
list=
[ "${1:-}" != --list ] || { list=1; shift; }
[ $# -gt 0 ] || set -- check unit
packages=() crates=() components=() containers=

lacks() { [ -n "$list" ] || ! "$@" >/dev/null 2>&1; }
package() { if lacks command -v "$1"; then packages+=("$2"); fi; }
crate() { if lacks command -v "$1"; then crates+=("${2:-$1}"); fi; }

select_set() {
    case $1 in
    build)
        package cc gcc
        if lacks test -e /usr/include/stdio.h; then packages+=(libc6-dev); fi
        package python3 python3
        ;;
    demo)
        containers=1
        package systemd-nspawn systemd-container
        package mmdebstrap mmdebstrap
        compgen -G '/usr/share/keyrings/debian-archive-keyring.*' >/dev/null || packages+=(debian-archive-keyring) # Ubuntu
        package ip iproute2
        package nsenter util-linux
        package sysctl procps
        ;;
    lab)
        select_set demo
        package git git
        package openssl openssl
        package mke2fs e2fsprogs
        ;;
    vm)
        select_set lab
        package qemu-system-x86_64 qemu-system-x86
        package depmod kmod
        for name in strace fio flex bison bc; do package $name $name; done
        ;;
    check)
        package git git
        if lacks python3 -c 'import ensurepip'; then packages+=(python3-venv); fi
        package shellcheck shellcheck
        crate cargo-deny cargo-deny@0.19.0
        if lacks cargo fmt --version; then components+=(rustfmt); fi
        if lacks cargo clippy --version; then components+=(clippy); fi
        ;;
    unit)
        package git git
        package ip iproute2
        package nsenter util-linux
        package systemd-analyze systemd
        package dbus-daemon dbus
        package mkfs.ext4 e2fsprogs
        package mkfs.xfs xfsprogs
        package mkfs.btrfs btrfs-progs
        package rsync rsync
        package node nodejs
        package losetup mount
        crate cargo-nextest cargo-nextest@0.9.143
        ;;
    nixos) package nix-instantiate nix-bin ;;
    nix)
        select_set nixos
        # The model of nixpkgs takes their units from the host.
        package systemd-tmpfiles systemd
        package dbus-daemon dbus
        crate nixfmt nixfmt_rs@0.5.3
        crate deadnix deadnix@1.3.1
        ;;
    proof) if lacks python3 -c 'import ensurepip'; then packages+=(python3-venv); fi ;;
    book) crate mdbook ;;
    lintian) package lintian lintian ;;
    cross-x86_64 | cross-aarch64)
        local machine=${1#cross-} debian=arm64
        [ "$machine" = aarch64 ] || debian=amd64
        if [ "$machine" != "$(uname -m)" ]; then
            package "$machine-linux-gnu-gcc" "gcc-${machine/_/-}-linux-gnu"
            if lacks test -e "/usr/$machine-linux-gnu/lib/libc.a"; then packages+=("libc6-dev-$debian-cross"); fi
        fi
        ;;
    *) echo "unknown set of tools: $1 (choose from: build demo lab vm check unit nixos nix proof book lintian cross-x86_64 cross-aarch64)" >&2 && exit 64 ;;
    esac
}

# Compiling these takes minutes, so use the build from conda-forge if micromamba is installed.
install_prebuilt() {
    local name=${1%@*}
    local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/hotspare/$name bin=${CARGO_HOME:-$HOME/.cargo}/bin
    [[ $name = cargo-deny || $name = mdbook ]] && command -v micromamba >/dev/null &&
        micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "${1/@/=}" &&
        mkdir -p "$bin" && ln -sf "$prefix/bin/$name" "$bin/$name"
}

for set in build "$@"; do select_set "$set"; done
[ -z "$list" ] || { printf '%s\n' "${packages[@]}" "${crates[@]}" | sort -u; exit; }

if [ -n "$containers" ] && ! command -v apt-get >/dev/null; then
    echo 'cannot prepare the lab: it needs a Debian or Ubuntu host' >&2
    echo 'With Nix, run `nix run .#demo` instead of `make demo`, and `nix flake check` instead of `make test`.' >&2
    exit 69
fi
if [ -n "$containers" ] && [ "$(id -u)" != 0 ]; then
    echo 'cannot prepare the lab: creating namespaces and mounts requires root' >&2
    echo 'Run: sudo env PATH="$PATH" RUSTUP_HOME="$HOME/.rustup" make ...' >&2
    exit 77
fi

if ! cargo --version >/dev/null 2>&1; then
    echo "cannot run cargo as $(id -un)" >&2
    echo 'Install Rust for this user, or pass on your own: sudo env PATH="$PATH" RUSTUP_HOME="$HOME/.rustup" make ...' >&2
    exit 69
fi

if [ ${#components[@]} -gt 0 ] && ! rustup component add "${components[@]}"; then
    echo "cannot install ${components[*]} with rustup" >&2
    echo 'Install them from the same source as your Rust toolchain.' >&2
    exit 69
fi

if [ ${#packages[@]} -gt 0 ]; then
    [ "$(id -u)" = 0 ] || { echo "missing: ${packages[*]}; run this as root once, or install them" >&2; exit 77; }
    echo "installing ${packages[*]} ..."
    export DEBIAN_FRONTEND=noninteractive
    apt-get update -qq
    apt-get install -y -qq -o DPkg::Lock::Timeout=600 --no-install-recommends "${packages[@]}" >/dev/null
fi
# All nodes of a lab are root to the kernel, and share its inotify instances: the default of 128 is too few.
instances=/proc/sys/fs/inotify/max_user_instances
if [ -n "$containers" ] && [ -w $instances ] && [ "$(cat $instances)" -lt 4096 ]; then
    echo 'fs.inotify.max_user_instances is 4096 from now on, until the next boot'
    echo 4096 > $instances || true
fi
# These run for seconds: optimizing them would take minutes.
export CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16
for name in "${crates[@]}"; do
    echo "installing $name (once) ..."
    install_prebuilt "$name" || cargo install -q --locked "$name"
done
