#!/bin/sh
# Refuses an upgrade that would endanger the cluster, or whose state `hotspare migrate-state` cannot convert. It changes
# nothing. It is the preinst of every package, and `hotspare install`, `make install` and a NixOS switch run it too.
set -e
[ "${1:-}" != abort-upgrade ] && [ -z "${DESTDIR:-}" ] || exit 0
config=/etc/hotspare/cluster.kdl state=/var/lib/hotspare-gate status=0

refuse() {
    printf '%s\n' "hotspare: cannot upgrade while $1" "$2" >&2
    status=1
}

# Prints those of the services that run a program of hotspare older than 0.7.0.
outdated() {
    for unit in $(systemctl list-units --plain --no-legend --state=running,start,reload "$@" | cut -d ' ' -f 1); do
        program=/proc/$(systemctl show -P MainPID "$unit")/exe
        case $(readlink "$program") in */bin/hotspare-*) ;; *) continue ;; esac
        # Root must not execute what a daemon's user could have written.
        [ "$(stat -L -c %u "$program")" = 0 ] || continue
        case $("$program" --version) in hotspare*" "0.[0-6].*) printf ' %s' "$unit" ;; esac
    done
}

# A node takes a peer that it cannot talk to for dead, so it could cut that peer's power or claim its address.
check_releases() {
    way='Upgrade every node to 0.7.0 first, or stop the whole cluster as "Upgrade with a full stop" in docs/upgrade.md describes.'
    daemons=$(outdated hotspare-leased.service hotspare-arbiter.service hotspare-heartbeat.service 'hotspare-replicate@*.service' 'hotspare-quorum-disk@*.service')
    # An upgrade restarts none of these.
    roles=$(outdated 'cluster-lease*.service' 'cluster-promote*.service' 'hotspare-volume@*.service')
    if [ -n "$daemons" ]; then
        refuse "this node runs a release before 0.7.0:$daemons" "$way"
    elif [ -n "$roles" ]; then
        refuse "a group runs programs of a release before 0.7.0:$roles" 'Run "hotspare out" and "hotspare back" on this node, which restarts its groups.'
    elif peers=$(hotspare status -v 2>/dev/null | grep -o 'different versions: 0\.[0-6]\..*'); then
        refuse "the nodes run $peers" "$way"
    fi
}

# Such a unit would make this node ineligible.
check_escapes() {
    for record in "$state"/*.tolerated; do
        group=$(basename "$record" .tolerated)
        if grep -qs '"' "$record" && [ -e "/run/systemd/generator/hotspare-sources/$group.kdl" ]; then
            refuse "a unit of group $group starts work outside the gate: $(cat "$record")" \
                'Fix the unit as "hotspare doctor" describes, and run "systemctl daemon-reload" while the daemons run.'
        fi
    done
}

# On NixOS without `defaults`, each directory gets a link in `superseded` once the volume has replaced it.
check_imports() {
    [ -d "$state/superseded" ] && [ -e $config ] && ! grep -q '^defaults ' $config || return 0
    way='Start the group on the node that importFrom names. If the volume has the right data, remove importFrom instead.'
    while read -r keyword first second _; do
        first=${first#\"} second=${second#\"}
        first=${first%\"} second=${second%\"}
        case $keyword:$first in
        group:*) group=$first records=$state/superseded/$first ;;
        bind:?*"$second")
            [ -d "$records" ] || continue
            if grep -qsxF "$second" "$records/.conflicts" ||
                ! { readlink "$records"/* | grep -qxF "$second" || grep -qF " $second " /proc/mounts; }; then
                refuse "the import of $second to the volume of group $group is unfinished" "$way"
            fi
            ;;
        esac
    done <$config
}

# Succeeds for UTF-8 and for UTF-16 with a byte-order mark. Other bytes are harmless in a comment.
is_readable() {
    case $(od -An -tx1 -N4 "$1") in
    ' ff fe 00 00') return 1 ;;
    ' ff fe'* | ' fe ff'*) ;;
    *) ! LC_ALL=C grep -aoP '^((?!(^|\s)//).)+' "$1" | LC_ALL=C.UTF-8 grep -qaxvP '[^\0]*' ;;
    esac
}

# Without a readable configuration, no gates are generated.
check_encodings() {
    for file in $config /etc/hotspare/node.key /etc/hotspare/clusters.d/*.kdl /etc/hotspare/last-good /var/lib/hotspare-keep/last-good; do
        [ ! -f "$file" ] || is_readable "$file" || refuse "$file is not UTF-8" \
            'Convert it, for example with "iconv -f WINDOWS-1252 -t UTF-8". For a running cluster, apply it and switch the groups over.'
    done
}

# The migration must be able to block these units.
check_blocks() {
    if [ -d "$state/gated" ] && [ ! -w /etc/systemd ]; then
        refuse "/etc is read-only, because the units in $state/gated could start on two nodes" \
            'Disable those that are no longer in a group of this node, and remove that directory.'
    fi
}

[ ! -d /run/systemd/system ] || check_releases
if [ ! -e /var/lib/hotspare-keep/migrated ]; then
    check_encodings
    check_escapes
    check_imports
    check_blocks
fi
exit $status
