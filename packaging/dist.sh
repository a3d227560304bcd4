#!/bin/bash
# Collects the files of a release in target/dist: the Debian packages, the static witnesses and their checksums.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)

rm -rf "$target/dist"
install -D -m 644 -t "$target/dist" "$target"/deb/*.deb
for machine; do
    install "$target/witness/$machine/hotspare" "$target/dist/hotspare-witness-$version-$machine"
done
cd "$target/dist"
sha256sum -- hotspare* > SHA256SUMS
echo "the release is in $target/dist"
