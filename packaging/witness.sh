#!/bin/bash
# Builds the standalone witness as a static program for each architecture given: x86_64 or aarch64.
set -euo pipefail
cd "$(dirname "$0")/.."
out=${CARGO_TARGET_DIR:-target}/witness

has_library() { compgen -G "$(rustc --print target-libdir --target "$1")/libstd-*.rlib" >/dev/null; }

# Uses the caller's toolchain if it has the standard library for a target or rustup can add it, and otherwise that of
# conda-forge. Its newest release with both libraries is older than `rust-version`, but compiles the arbiter.
select_toolchain() {
    local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/hotspare/rust-$1
    has_library "$1" && return
    if [ ! -d "$prefix/lib/rustlib/$1" ]; then
        command -v rustup >/dev/null && rustup target add "$1" && return
        if ! command -v micromamba >/dev/null; then
            printf '%s\n' "cannot find Rust's standard library for $1" "Install rustup or micromamba." >&2
            exit 69
        fi
        echo "installing Rust for $1 from conda-forge (once) ..."
        micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge rust=1.94 "rust-std-$1=1.94"
    fi
    cargo=("$prefix/bin/cargo" build --ignore-rust-version)
    export RUSTC=$prefix/bin/rustc
}

build() (
    local target=$1-unknown-linux-gnu cargo=(cargo build)
    vm-tests/tools.sh "cross-$1"
    select_toolchain "$target"
    # The linker for the host is named too, because conda-forge's rustc has another default.
    export "CARGO_TARGET_$(uname -m | tr a-z A-Z)_UNKNOWN_LINUX_GNU_LINKER=cc"
    [ "$1" = "$(uname -m)" ] || export "CARGO_TARGET_${1^^}_UNKNOWN_LINUX_GNU_LINKER=$1-linux-gnu-gcc"
    RUSTFLAGS="-C target-feature=+crt-static" CARGO_PROFILE_RELEASE_STRIP=symbols CARGO_PROFILE_RELEASE_OPT_LEVEL=s \
        "${cargo[@]}" --locked --release --target "$target" --target-dir "$out" \
        -p hotspare-arbiter --features witness --example hotspare-witness
    install -D "$out/$target/release/examples/hotspare-witness" "$out/$1/hotspare"
    echo "built $out/$1/hotspare"
)

for machine; do build "$machine"; done
