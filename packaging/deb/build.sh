#!/bin/sh
# Builds one Debian package for each component in target/deb. Run it through `make deb`.
set -eu
version=${VERSION:-$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)}
out=${OUT:-target/deb} architecture=$(dpkg --print-architecture)
maintainer='hotspare developers <hotspare@hotspare.invalid>'
umask 022
mkdir -p "$out"
rm -f "$out"/*.deb
optional="monitor fence volumes databases scripts cockpit"
# An upgrade of the core alone would leave the components without their fixes.
breaks=
for component in $optional; do breaks="${breaks:+$breaks, }hotspare-$component (<< $version)"; done
for component in core $optional; do
    case $component in
    core) name=hotspare what="minimal high-availability toolkit for systemd" needs="systemd (>= 252), iproute2" more="Recommends: dbus, nftables
Suggests: hotspare-monitor, hotspare-fence, hotspare-volumes, hotspare-databases, hotspare-scripts, hotspare-cockpit
Breaks: $breaks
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
    if [ $component = core ]; then
        install -D -m 755 packaging/deb/apt-hook "$tree/usr/share/hotspare/apt-hook"
        install -D -m 644 packaging/deb/apt.conf "$tree/etc/apt/apt.conf.d/20hotspare"
    fi
    programs=$(find "$tree" -type f \( -path '*/bin/*' -o -path '*/system-generators/*' \))
    if [ -n "$programs" ]; then
        strip --remove-section=.comment $programs
        # The programs need the newest symbol version of the machine that linked them.
        libc=$(objdump -p $programs | sed -n 's/.* GLIBC_\([0-9.]*\)$/\1/p' | sort -V | tail -n 1)
        needs="$needs, libc6 (>= $libc), libgcc-s1"
    fi
    find "$tree" -type f -path '*/share/man/*' -exec gzip -9n {} +
    [ ! -d "$tree/usr/share/zsh" ] || mv "$tree/usr/share/zsh/site-functions" "$tree/usr/share/zsh/vendor-completions"
    doc=$tree/usr/share/doc/$name
    mkdir -p "$doc"
    { cat LICENSE-MIT; printf '\nAlternatively, you may use it under the terms in /usr/share/common-licenses/Apache-2.0.\n'; } >"$doc/copyright"
    printf '%s (%s) unstable; urgency=medium\n\n  * See /usr/share/doc/hotspare/CHANGELOG.md.\n\n -- %s  %s\n' \
        "$name" "$version" "$maintainer" "$(date -R -d "@${SOURCE_DATE_EPOCH:-$(date +%s)}")" | gzip -9n >"$doc/changelog.gz"
    overrides=packaging/deb/$component.lintian-overrides
    [ ! -e "$overrides" ] || install -D -m 644 "$overrides" "$tree/usr/share/lintian/overrides/$name"
    mkdir "$tree/DEBIAN"
    (cd "$tree" && find usr -type f -exec md5sum {} + | sort -k 2) >"$tree/DEBIAN/md5sums"
    cat >"$tree/DEBIAN/control" <<END
Package: $name
Version: $version
Architecture: $architecture
Maintainer: $maintainer
Section: admin
Priority: optional
Installed-Size: $(du -sk "$tree" | cut -f 1)
Depends: $needs
${more}Description: $what
 hotspare runs systemd units, IP addresses and replicated volumes on one node
 of a small cluster, and moves them to another node when that one fails.
 .
 This package contains the component "$component".
END
    [ $component != core ] || find "$tree/etc" -type f -printf '/etc/%P\n' | sort >"$tree/DEBIAN/conffiles"
    # dpkg goes on with the other packages after one has refused, so each needs the check.
    install -m 755 packaging/check-upgrade.sh "$tree/DEBIAN/preinst"
    for script in postinst prerm postrm; do
        [ ! -e "packaging/deb/$component.$script" ] || install -m 755 "packaging/deb/$component.$script" "$tree/DEBIAN/$script"
    done
    dpkg-deb --root-owner-group -Z"${COMPRESS:-xz}" --build "$tree" "$out/${name}_${version}_$architecture.deb" >/dev/null
    rm -rf "$tree"
done
ls "$out"/*.deb
