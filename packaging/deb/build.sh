#!/bin/sh
# Builds one Debian package for each component in target/deb. Run it through `make deb`.
set -eu
version=${VERSION:-$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)}
out=${OUT:-target/deb} architecture=$(dpkg --print-architecture)
umask 022
mkdir -p "$out"
rm -f "$out"/*.deb
for component in core monitor fence volumes databases scripts cockpit; do
    case $component in
    core) name=hotspare what="minimal high-availability toolkit for systemd" needs="systemd (>= 252), libc6 (>= 2.34), libgcc-s1, iproute2" more="Recommends: dbus, nftables
Suggests: hotspare-monitor, hotspare-fence, hotspare-volumes, hotspare-databases, hotspare-scripts, hotspare-cockpit
" ;;
    monitor) what="heartbeats and service probes for hotspare" ;;
    fence) what="power fencing and shared disk reservations for hotspare" ;;
    volumes) what="replicated block devices for hotspare" ;;
    databases) what="failover for databases with their own replication, for hotspare" ;;
    scripts) what="cluster-wide locks for shell scripts" ;;
    cockpit) what="Cockpit web console page for hotspare" ;;
    esac
    [ $component = core ] || { name=hotspare-$component needs="hotspare (>= $version)" more=; }
    [ $component != volumes ] || more="Recommends: e2fsprogs, rsync
"
    [ $component != cockpit ] || { needs="$needs, cockpit-bridge" more="Recommends: cockpit
"; }
    tree=$(mktemp -d)
    trap 'rm -rf "$tree"' EXIT
    chmod 755 "$tree"
    COMPONENTS=$component PREFIX=/usr DESTDIR="$tree" sh packaging/install.sh
    mkdir "$tree/DEBIAN"
    cat >"$tree/DEBIAN/control" <<END
Package: $name
Version: $version
Architecture: $architecture
Maintainer: hotspare <hotspare@hotspare.invalid>
Section: admin
Priority: optional
Installed-Size: $(du -sk "$tree" | cut -f 1)
Depends: $needs
${more}Description: $what
 Part of hotspare, a minimal high-availability toolkit for systemd.
END
    [ $component != core ] || printf '%s\n' /etc/dpkg/dpkg.cfg.d/hotspare /etc/needrestart/conf.d/hotspare.conf >"$tree/DEBIAN/conffiles"
    for script in postinst prerm postrm; do
        [ ! -e "packaging/deb/$component.$script" ] || install -m 755 "packaging/deb/$component.$script" "$tree/DEBIAN/$script"
    done
    dpkg-deb --root-owner-group -Z"${COMPRESS:-xz}" --build "$tree" "$out/${name}_${version}_$architecture.deb" >/dev/null
    rm -rf "$tree"
done
ls "$out"/*.deb
