#!/bin/sh
# Installs the built programs and their support files. Run it through `make install`, after `make build`.
# COMPONENTS selects from core, monitor (heartbeats and probes), fence, volumes, databases, scripts (locks) and cockpit.
# A PREFIX other than /usr needs programs that were built with HOTSPARE_BINDIR=PREFIX/bin.
set -eu
prefix=${PREFIX:-/usr} dest=${DESTDIR:-} from=${FROM:-target/release}
prefix=${prefix%/}
components=${COMPONENTS:-core monitor fence volumes databases scripts cockpit}
lib=$dest$prefix/lib
for component in $components; do
    case $component in
    core) programs="hotspare hotspare-arbiter hotspare-footprint hotspare-gate hotspare-generator hotspare-health hotspare-leased vip-claim" ;;
    monitor) programs="hotspare-heartbeat hotspare-probe" ;;
    fence) programs=hotspare-fence ;;
    volumes) programs=hotspare-replicate ;;
    databases) programs=hotspare-database ;;
    scripts) programs=hotspare-lease ;;
    cockpit) programs= ;;
    *) echo "unknown component $component (choose from: core monitor fence volumes databases scripts cockpit)" >&2 && exit 64 ;;
    esac
    case $component in
    core) units="hotspare.target hotspare.slice hotspare-arbiter.service hotspare-backstop.service hotspare-leased.service hotspare-control.service hotspare-converge.service hotspare-doctor.* hotspare-drill.* hotspare-footprint.service hotspare-giveup@.service hotspare-health.service hotspare-keep.service hotspare-migrate.service hotspare-quorum-disk@.service hotspare-quorum-warning.service hotspare-recover.service hotspare-metrics.socket hotspare-metrics@.service hotspare-notify*.service hotspare-reconcile.* hotspare-refresh.* hotspare-strays.*" ;;
    monitor) units="hotspare-heartbeat.service hotspare-heartbeat-disk.service" ;;
    fence) units="hotspare-fence@.* hotspare-fence-test.* hotspare-pill.*" ;;
    volumes) units="hotspare-replicate@.service hotspare-verify@.* hotspare-volume-end@.service" ;;
    databases | scripts | cockpit) units= ;;
    esac
    for program in $programs; do
        case $program in
        hotspare-generator) install -D -m 755 "$from/$program" "$lib/systemd/system-generators/$program" ;;
        *) install -D -m 755 "$from/$program" "$dest$prefix/bin/$program" ;;
        esac
        for page in docs/man/"$program".[18]; do
            [ ! -e "$page" ] || install -D -m 644 -t "$dest$prefix/share/man/man${page##*.}" "$page"
        done
        for file in docs/completions/"$program.bash" docs/completions/"$program.fish" docs/completions/"_$program"; do
            [ -e "$file" ] || continue
            case $file in
            *.bash) install -D -m 644 "$file" "$dest$prefix/share/bash-completion/completions/$program" ;;
            *.fish) install -D -m 644 "$file" "$dest$prefix/share/fish/vendor_completions.d/$program.fish" ;;
            *) install -D -m 644 "$file" "$dest$prefix/share/zsh/site-functions/_$program" ;;
            esac
        done
    done
    for unit in $units; do
        for file in units/system/$unit; do
            install -D -m 644 "$file" "$lib/systemd/system/$(basename "$file")"
            sed -i "s#@BINDIR@#$prefix/bin#" "$lib/systemd/system/$(basename "$file")"
        done
    done
    case $component in
    cockpit) install -D -m 644 -t "$dest$prefix/share/cockpit/hotspare" integrations/cockpit/* ;;
    volumes)
        for rules in units/udev/*.rules; do
            install -D -m 644 "$rules" "$lib/udev/rules.d/$(basename "$rules")"
            sed -i "s#@BINDIR@#$prefix/bin#" "$lib/udev/rules.d/$(basename "$rules")"
        done
        ;;
    core)
        # Only Debian-style systems have dpkg and needrestart.
        [ "$prefix" != /usr ] || install -D -m 644 packaging/dpkg.cfg "$dest/etc/dpkg/dpkg.cfg.d/hotspare"
        [ "$prefix" != /usr ] || install -D -m 644 packaging/needrestart.conf "$dest/etc/needrestart/conf.d/hotspare.conf"
        install -d -m 755 "$lib/systemd/system/sysinit.target.wants"
        ln -sf ../hotspare-migrate.service "$lib/systemd/system/sysinit.target.wants/"
        install -D -m 644 units/sysusers.d/hotspare.conf "$lib/sysusers.d/hotspare.conf"
        install -D -m 644 -t "$lib/sysctl.d" units/sysctl.d/10-hotspare.conf
        install -D -m 644 units/dbus-1/system.d/org.hotspare.conf "$dest$prefix/share/dbus-1/system.d/org.hotspare.conf"
        install -D -m 644 -t "$dest$prefix/share/dbus-1/system-services" units/dbus-1/system-services/*
        install -D -m 644 -t "$dest$prefix/share/polkit-1/actions" units/polkit-1/actions/*
        for file in units/dbus-1/interfaces/*.xml; do
            install -D -m 644 "$file" "$dest$prefix/share/dbus-1/interfaces/$(basename "$file")"
        done
        install -D -m 644 -t "$dest$prefix/share/doc/hotspare" docs/*.md SECURITY.md CHANGELOG.md
        install -D -m 644 -t "$dest$prefix/share/doc/hotspare/guides" docs/guides/*.md
        install -D -m 644 -t "$dest$prefix/share/doc/hotspare/internals" docs/internals/*.md
        # The two pages from the top of the source tree are now beside the others.
        find "$dest$prefix/share/doc/hotspare" -name '*.md' -exec sed -i -E 's,\]\(docs/,](,g; s,\.\./(SECURITY|CHANGELOG)\.md,\1.md,g' {} +
        install -D -m 644 -t "$dest$prefix/share/doc/hotspare/images" docs/images/*.svg
        install -D -m 644 units/catalog/hotspare.catalog "$lib/systemd/catalog/hotspare.catalog"
        install -D -m 644 -t "$dest$prefix/share/doc/hotspare/prometheus" integrations/prometheus/*
        install -D -m 755 -t "$dest$prefix/share/doc/hotspare/notify" integrations/notify/*
        for page in docs/man/*.[2-7]; do
            install -D -m 644 "$page" "$dest$prefix/share/man/man${page##*.}/$(basename "$page")"
        done
        for example in kdl-examples/*.kdl kdl-examples/workloads/*.kdl; do
            install -D -m 644 "$example" "$dest$prefix/share/doc/hotspare/examples/$(basename "$example")"
        done
        ;;
    esac
done
[ -n "$dest" ] || printf '%s\n' "Installed. Before you run hotspare setup, run:" "  systemd-sysusers && journalctl --update-catalog && systemctl daemon-reload"
