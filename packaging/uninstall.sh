#!/bin/sh
# make uninstall: removes what packaging/install.sh puts into PREFIX.
set -eu
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
prefix=${PREFIX:-/usr} dest=${DESTDIR:-}
# As with the packages, the groups are handed over and their units disabled first, because the gates go away.
lib=$dest$prefix/lib
if [ -e "$lib/systemd/system-generators/hotspare-generator" ] && { [ "$lib" -ef /usr/lib ] || [ "$lib" -ef /usr/local/lib ]; }; then
    for component in ${COMPONENTS:-core monitor volumes}; do
        script=packaging/deb/$component.prerm
        [ ! -e "$script" ] || sh -c 'alias deb-systemd-invoke=systemctl; eval ". ./$0"' "$script" remove
    done
fi
from=$tree/built
mkdir "$from"
for program in hotspare hotspare-arbiter hotspare-database hotspare-fence hotspare-footprint hotspare-gate hotspare-generator hotspare-health hotspare-heartbeat hotspare-lease hotspare-leased hotspare-probe hotspare-replicate vip-claim; do
    : >"$from/$program"
done
FROM=$from PREFIX=$prefix DESTDIR=$tree/made sh packaging/install.sh
(cd "$tree/made" && find . ! -type d) | while read -r file; do rm -f "$dest/${file#./}"; done
[ -n "$dest" ] || printf '%s\n' "Uninstalled. /etc/hotspare and /var/lib/hotspare* were kept. Now run:" "  systemctl daemon-reload"
