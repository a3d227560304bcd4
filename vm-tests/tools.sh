#!/bin/bash
# Installs missing tools on Debian. The argument `lab`, `vm`, `nix` or `lintian` selects the tools for that kind of test.
set -euo pipefail
need=()
want() { command -v "$1" >/dev/null || need+=("$2"); }
want systemd-nspawn systemd-container
want mmdebstrap mmdebstrap
want ip iproute2
want python3 python3
python3 -c "import ensurepip" 2>/dev/null || need+=(python3-venv)
want git git
want openssl openssl
want cc gcc
want nsenter util-linux
want systemd-analyze systemd
want dbus-daemon dbus
want mkfs.ext4 e2fsprogs
want mkfs.xfs xfsprogs
want mkfs.btrfs btrfs-progs
[ "${1:-}" != vm ] || { want qemu-system-x86_64 qemu-system-x86; want fio fio; want flex flex; want bison bison; want bc bc; want depmod kmod; }
[ "${1:-}" != lintian ] || want lintian lintian
want nix-instantiate nix-bin
if [ ${#need[@]} -gt 0 ]; then
    [ "$(id -u)" = 0 ] || { echo "missing: ${need[*]}; run this as root once, or install them" >&2; exit 77; }
    echo "installing ${need[*]} ..."
    export DEBIAN_FRONTEND=noninteractive
    apt-get update -qq
    apt-get install -y -qq --no-install-recommends "${need[@]}" >/dev/null
fi
# All nodes of a lab are root to the kernel, and share its inotify instances: the default of 128 is too few.
if instances=/proc/sys/fs/inotify/max_user_instances; [ "$(id -u)" = 0 ] && [ "$(cat $instances)" -lt 4096 ] && [ -w $instances ]; then
    echo 'fs.inotify.max_user_instances is 4096 from now on, until the next boot'
    echo 4096 > $instances || true
fi
# These run for seconds: optimizing them would take minutes.
unoptimized() { CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 cargo install -q --locked "$1"; }
if [ "${1:-}" = nix ]; then
    command -v nixfmt >/dev/null || { echo 'installing nixfmt (once) ...'; unoptimized nixfmt_rs; }
    command -v deadnix >/dev/null || { echo 'installing deadnix (once) ...'; unoptimized deadnix; }
fi
[ -n "${1:-}" ] && exit 0
command -v cargo-nextest >/dev/null || { echo 'installing cargo-nextest (once) ...'; cargo install -q --locked cargo-nextest; }
command -v cargo-deny >/dev/null || { echo 'installing cargo-deny (once) ...'; unoptimized cargo-deny; }
