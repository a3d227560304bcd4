#!/bin/bash
# Boot stage 2: makes the store read-only, activates the default generation and starts systemd.
set -eu
PATH=/usr/sbin:/usr/bin
system=$(realpath /nix/var/nix/profiles/system)

[ -e /proc/self ] || mount -t proc proc /proc
mountpoint -q /run || mount -t tmpfs -o mode=755 tmpfs /run
mount --bind -o ro /nix/store /nix/store
"$system/activate"
ln -s "$system" /run/booted-system
# The test driver installed a call to this script in place of systemd.
mount --bind /usr/lib/systemd/systemd.real /usr/lib/systemd/systemd
exec /usr/lib/systemd/systemd "$@"
