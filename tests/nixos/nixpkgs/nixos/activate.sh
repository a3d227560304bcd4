#!/bin/bash
# Activates the system that contains this script: creates users and links /etc through /etc/static.
set -eu
PATH=/usr/sbin:/usr/bin
system=$(dirname "$(realpath "$0")")

replace_link() {
    ln -sfT "$1" "$2.tmp"
    mv -T "$2.tmp" "$2"
}

source "$system/create-users"
replace_link "$system/etc" /etc/static
find /etc -lname '/etc/static/*' -xtype l -delete
while read -r mode name; do
    mkdir -p "$(dirname "/etc/$name")"
    if [ "$mode" = symlink ]; then
        replace_link "/etc/static/$name" "/etc/$name"
    else
        install -m "$mode" "/etc/static/$name" "/etc/$name.tmp"
        mv "/etc/$name.tmp" "/etc/$name"
    fi
done < "$system/etc-entries"
source "$system/after-etc"
replace_link "$system" /run/current-system
