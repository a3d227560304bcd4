# Manages the state directories of one group. state.nix sets the variables.
#
#   check ACTION  refuses a switch that would hide data or give it another owner
#   admit         runs the same check at boot, or after a switch that has skipped it
#   supersede     records that this node's local directories are not to be imported, and a primary's new layout
#   prepare       creates missing directories on the mounted volume from the local ones
set -euo pipefail
shopt -s nullglob

option=services.hotspare.groups.$group
target=nixos-modules-$group.target
status=0

refuse() {
    printf '%s\n' "hotspare: $1" "${@:2}" >&2
    status=1
}

contains() {
    local item
    for item in "${@:2}"; do
        [ "$item" != "$1" ] || return 0
    done
    return 1
}

# $records holds a link to each local directory whose content the volume has replaced.
record() {
    mkdir -p "$records"
    ln -sfT "$1" "$records/${1//\//:}"
    sync "$records"
}

# has_data DIRECTORY SKIPPED... ignores the unchanged copies of tmpfiles rules, which even nixos-install applies.
has_data() {
    local entry path source skipped=()
    [ -d "$1" ] || return 1
    for entry in "${tmpfiles_copies[@]}"; do
        path=${entry%% *} source=${entry#* }
        if [[ $path/ == "$1"/* ]] && diff -rq "$path" "$source" &> /dev/null; then
            skipped+=(-path "$path" -prune -o)
        fi
    done
    for path in "${@:2}"; do
        skipped+=(-path "$path" -prune -o)
    done
    [ -n "$(find "$1" "${skipped[@]}" -type f -size +0 -print -quit)" ]
}

has_local_data() {
    [ ! -L "$records/${1//\//:}" ] && ! mountpoint -q "$1" && has_data "$1"
}

# The target becomes active only once all services have started.
is_running() {
    systemctl is-active -q "$target" || [[ $(systemctl show -P ActiveState "hotspare-state-$group.service") == activ* ]]
}

# systemd would take such a mount for the volume's, and the service would write to it.
refuse_foreign_mount() {
    refuse "cannot mount the volume on $1: another file system is mounted there" \
        "Move its data into a plain directory, or add it to $option.exclude."
}

# With DynamicUser=, /var/lib/NAME must be a link to /var/lib/private/NAME. systemd moves a directory from there only
# if the private one does not exist, which it always does as a mount point. This prints such a directory.
directory_in_place_of_link() {
    local public=${1/\/var\/lib\/private\///var/lib/}
    [[ $public == "$1" || -L $public || ! -d $public ]] || mountpoint -q "$public" || echo "$public"
}

# former_id KIND NAME TREE... prints the uid or gid that NixOS remembers for a removed account, if it still owns files.
former_id() {
    local map=$id_maps/$1-map tree
    [[ -e $map && $(< "$map") =~ \""$2"\":\"?([0-9]+) ]] || return 0
    for tree in "${@:3}"; do
        if [ -d "$tree" ] && [ -n "$(find "$tree" "-$1" "${BASH_REMATCH[1]}" -print -quit)" ]; then
            echo "${BASH_REMATCH[1]}"
            return
        fi
    done
}

# NixOS neither renumbers an existing account nor notices that it has given the number to another.
check_accounts() {
    local account database name wanted other id current kind setting renumber prefix tree trees=("${directories[@]}")
    for tree in "${explicit_mounts[@]}"; do
        [ ! -d "$tree" ] || trees+=("$tree")
    done
    for account in "${accounts[@]}"; do
        IFS=: read -r database name wanted <<< "$account"
        if [ "$database" = passwd ]; then
            kind=uid prefix= setting=users.users.$name.uid renumber="usermod -u $wanted $name; "
        else
            kind=gid prefix=: setting=users.groups.$name.gid renumber="groupmod -g $wanted $name; "
        fi
        current=
        while IFS=: read -r other _ id _; do
            if [ "$other" = "$name" ]; then
                current=$id
            elif [ "$id" = "$wanted" ]; then
                refuse "the ID $wanted of $name belongs to $other in /etc/$database on $host" \
                    "Set $setting to a number that is unused on all candidates."
            fi
        done < "/etc/$database"
        [ -n "$current" ] || current=$(former_id "$kind" "$name" "${trees[@]}") renumber=
        if [ "${current:-$wanted}" != "$wanted" ]; then
            refuse "$name has the $kind $current on $host, but group $group needs $wanted on all candidates" \
                "To keep the ID, add on all candidates: $setting = $current;" \
                "To change it, stop the service and run: ${renumber}chown -hR --from=$prefix$current $prefix$wanted ${trees[*]@Q}"
        fi
    done
}

# check_links DIRECTORY [ACTION] refuses links to local data, because an import copies only the link.
check_links() {
    local destination tree
    [ -d "$1" ] && [ "${import_from:-$host}" = "$host" ] || return 0
    # The links in a container's root do not refer to the host.
    local guests='.*/var/lib/((machines|nixos-containers)/[^/]+|(containers|docker|incus)/(.*/)?(diff|merged|rootfs|_data|vfs/dir|subvolumes|snapshots/[0-9]+/fs))/.+'
    while IFS= read -r -d '' destination; do
        for tree in "${directories[@]}" "${directories[@]/#\/var\/lib\/private//var/lib}" "${link_targets[@]}"; do
            # Disks hold data, unlike the rest of these two trees.
            [[ $tree == /dev && -b $destination || $tree == /run && $destination == /run/media/* ]] && continue
            [[ $destination/ != "${tree%/}"/* ]] || continue 2
        done
        refuse "a symbolic link in $1 on $host leads to $destination, which is not replicated" \
            "Add its directory to $option.state. If each node may have its own, add: $option.exclude = [ \"$destination\" ];"
    done < <(
        links=(find "$1" -regextype posix-extended -regex "$guests" -prune -o -type l)
        {
            # An automounted network file system would wait for sysinit.target, which waits for `admit`.
            [ "${2-}" = admit ] || "${links[@]}" -exec realpath -mz {} +
            # The first hop may be a link that only this node has.
            "${links[@]}" \( -lname '/*' -printf '%l\0' -o -printf '%h/%l\0' \) | xargs -0r realpath -msz
        } | sort -zu
    )
}

# check_parent DIRECTORY CHILD... checks a directory that replaces state directories within it. The volume already has
# it as their parent, so it is never imported.
check_parent() {
    if [ -n "$import_from" ] || has_data "$@"; then
        refuse "cannot import $1: the volume of group $group already has its subdirectory $2" \
            "Add its other subdirectories to $option.state instead. To start without their content, move it away and unset importFrom."
    fi
}

# Prints the active configuration without the groups of other nodes.
read_active() {
    local line is_candidate=1 group_line='^[[:space:]]*group ' candidates_line='^[[:space:]]*candidates "'
    while IFS= read -r line; do
        [[ ! $line =~ $group_line ]] || is_candidate=1
        [[ ! $line =~ $candidates_line || $line == *"\"$host\""* ]] || is_candidate=
        [ -z "$is_candidate" ] || echo "$line"
    done < "$active_file"
}

# At boot the active configuration is already the new one, but locations.sh records only what has been admitted.
has_location() {
    [ -e "${records%/*/*}/locations/${1//\//:}" ]
}

# A disk with nofail or _netdev can be mounted after the check at boot.
check_late_disks() {
    local disk directory
    while IFS= read -r disk; do
        for directory in "${directories[@]}" "${explicit_mounts[@]}"; do
            if [[ $directory == "$disk"/* ]] && ! has_location "$directory" && ! mountpoint -q "$disk"; then
                refuse "cannot check $directory for data, because $disk is not mounted yet on $host" \
                    "Switch to this configuration once it is mounted."
            fi
        done
    done < <(findmnt --fstab --noheadings --output TARGET)
}

check() {
    local directory link public real child children changed=() conflicts=() active=
    check_accounts
    [ ! -e "$active_file" ] || active=$(read_active)
    [ ! -e "$records/.conflicts" ] || mapfile -t conflicts < "$records/.conflicts"
    for directory in "${explicit_mounts[@]}"; do
        if [ "$1" = admit ]; then
            ! has_location "$directory" || continue
        else
            [[ $active != *"\"$directory\""* ]] || continue
        fi
        if mountpoint -q "$directory"; then
            refuse "cannot mount the storage of group $group on $directory, which is already a mount point on $host" \
                "Mount that file system elsewhere. If it is left from an earlier configuration of the group, run \`hotspare out\` first."
        elif has_local_data "$directory"; then
            refuse "$directory on $host contains data that its new mount would hide, and only derived directories are imported" \
                "Remove that mount point from $option and set importFrom, or move the data away."
        fi
    done
    for directory in "${directories[@]}"; do
        # Earlier releases leave the record in place while the service writes to the local directory again.
        [[ $active == *"\"$directory\""* ]] || mountpoint -q "$directory" || rm -f "$records/${directory//\//:}"
        public=$(directory_in_place_of_link "$directory")
        if [[ -n $public && -n $(find "$public" -type f -print -quit) ]]; then
            refuse "systemd must replace $public with a link to $directory, but it contains files on $host" \
                "Rename it to $directory to import it, or to any other name if it is outdated."
        fi
        children=()
        for link in "$records"/*; do
            child=$(readlink "$link")
            [[ $child != "$directory"/* || $1 != admit && $active != *"\"$child\""* ]] || children+=("$child")
        done
        real=$(realpath -m "$directory")
        if [ "$real" != "$directory" ]; then
            # Excluding it would leave the service with a local directory on a node that lacks the link.
            refuse "cannot mount the volume on $directory: its path contains a symbolic link" \
                "Replace the link with the directory that it leads to, or configure the service to use $real."
            continue
        elif [[ -e $directory && ! -d $directory ]]; then
            refuse "cannot mount the volume on $directory: it is a file" \
                "Move it into a state directory. If each node may have its own, add it to $option.exclude."
        elif mountpoint -q "$directory"; then
            [[ $active == *"\"$directory\""* ]] && is_running || refuse_foreign_mount "$directory"
            continue
        elif [ ${#children[@]} != 0 ]; then
            check_parent "$directory" "${children[@]}"
        elif [ -z "$import_from" ] && contains "$directory" "${conflicts[@]}"; then
            echo "hotspare: $directory on $host is kept, but the group will use the data on the volume"
        elif has_local_data "$directory"; then
            case $import_from in
            "") refuse "$directory on $host contains data that the volume of group $group would hide" \
                "Name the node whose data the group should use. For this one, add on all nodes: $option.importFrom = \"$host\";" \
                "If the volume already has newer data, as for a module that was in the group before, move this directory away instead." ;;
            "$host") echo "hotspare: $directory will be copied to the volume when the group next starts on $host, unless the volume already has it" ;;
            *) echo "hotspare: $directory on $host is kept, but the group will use the data of $import_from" ;;
            esac
        fi
        [ -L "$records/${directory//\//:}" ] || check_links "$directory" "$1"
        changed+=("$directory")
    done
    # A node that has booted this configuration protects its mount points, even if it has failed the check.
    [ $status = 0 ] || echo "To change a write-protected directory, run \`hotspare-gate all --act unprotect\` before and \`hotspare-gate all --act protect\` after." >&2
    for link in "$records"/*; do
        directory=$(readlink "$link")
        if ! contains "$directory" "${directories[@]}"; then
            echo "hotspare: $directory leaves the group; its current data stays in $root$directory"
            echo "If the service now uses another directory, the group will not start here until you have moved the data."
            changed+=("$directory")
        fi
    done
    check_layout
    # A primary keeps the mounts that it started with, so a new service would write to the local disk.
    if ! contains "$1" boot admit && [ ${#changed[@]} != 0 ] && is_running; then
        refuse "cannot add or remove ${changed[*]} while group $group runs on $host" \
            "Run \`hotspare out\` before the switch and \`hotspare back\` after it."
    fi
    if [ $status = 0 ] && contains "$1" switch test; then
        echo "$0" > "$checked"
    fi
}

# A switch applies tmpfiles rules after its check, and their files are not data. $0 identifies the configuration.
admit() {
    grep -sqxF -- "$0" "$checked" || { check_late_disks; check admit; }
    [ $status = 0 ] || refuse "the storage of group $group stays offline on $host" \
        "Resolve the errors above, and then switch or reboot."
}

supersede() {
    local directory link
    mkdir -p "$records"
    for link in "$records"/*; do
        contains "$(readlink "$link")" "${directories[@]}" || rm -f "$records/.source${link##*/}" "$link"
    done
    update_layout
    [ "$import_from" != "$host" ] || return 0
    for directory in "${directories[@]}"; do
        # A standby cannot see whether the import has happened by the time that importFrom is removed.
        [ -z "$import_from" ] || ln -sfT "$import_from" "$records/.source${directory//\//:}"
        record "$directory"
    done
    rm -f "$records/.conflicts"
}

volume_has_files() {
    local path=$1
    [[ $path == "${root%/}"/* ]] || path=$root$path
    [ -d "$path" ] && [ -n "$(find "$path" -type f -print -quit)" ]
}

# check_version DIRECTORY SAVED... refuses to replace a directory that is named after a version, as PostgreSQL's is,
# with an empty one or with that of an earlier version. An upgrade leaves the latter behind.
check_version() {
    local old=${1##*/} directory new
    [[ $old =~ ^[0-9]+$ ]] && volume_has_files "$1" || return 0
    for directory in "${layout[@]}"; do
        new=${directory#"${1%/*}"/}
        [[ $new =~ ^[0-9]+$ ]] && ! contains "$directory" "${@:2}" || continue
        if ((10#$new < 10#$old)) || ! volume_has_files "$directory"; then
            refuse "the volume has its current data in $1, but the services on $host would use $directory" \
                "Use version $old, or upgrade the data on the primary first. To use $directory as it is, delete $root/.hotspare-layout there."
        fi
    done
}

# Refuses to start a service on an empty directory while its data is in another. The arguments are the new directories.
check_layout() {
    local saved=() directory
    [ ! -e "$root/.hotspare-layout" ] || mapfile -t saved < "$root/.hotspare-layout"
    for directory in "${saved[@]:1}"; do
        if contains "$directory" "${layout[@]}"; then
            continue
        elif [ "${saved[0]}" != "$state_version" ]; then
            refuse "the volume has data in $directory, which the services on $host would not use" \
                "Set system.stateVersion = \"${saved[0]}\" as on the previous primary. If you have migrated the data, delete $root/.hotspare-layout."
        elif [ $# != 0 ] && [ -d "$root$directory" ]; then
            refuse "the volume has data in $directory, which is no longer used, and none in $*" \
                "On a primary with the previous configuration, move $root$directory to its new path below $root. If they are unrelated, delete $root/.hotspare-layout."
        else
            check_version "$directory" "${saved[@]:1}"
        fi
    done
}

save_layout() {
    # A program such as initdb refuses a data directory that contains a hidden file.
    [ "${layout[*]}" = "${root%/}" ] || save layout "$state_version" "${layout[@]}"
}

# A switch restarts a primary's services in their new directories, without running `prepare` again.
update_layout() {
    local directory
    mountpoint -q "$root" && systemctl is-active -q "hotspare-state-$group.service" || return 0
    for directory in "${directories[@]}"; do
        [ -e "$root$directory" ] || return 0
    done
    save_layout
}

# Refuses to create directories on a volume whose data was stored for another mount point.
check_mount_point() {
    local previous=$root entry
    [ "$root" != "$default_root" ] || previous=unknown
    [ ! -e "$root/.hotspare-mount" ] || previous=$(< "$root/.hotspare-mount")
    [ "$previous" != "$root" ] || return 0
    for entry in "$root"/*; do
        if [ "$entry" != "$root/lost+found" ]; then
            refuse "the volume $volume has data from another mount point, and none in $*" \
                "Restore $option.volumes.$volume.mount.path, or move the data to these paths within the volume."
            break
        fi
    done
}

# save NAME LINE...
save() {
    local file=$root/.hotspare-$1 text
    printf -v text '%s\n' "${@:2}"
    if [ ! -e "$file" ] || [ "$(< "$file")"$'\n' != "$text" ]; then
        # A full volume must not prevent a failover.
        { printf %s "$text" > "$file.new" && sync "$file.new" && mv "$file.new" "$file"; } || true
    fi
}

# Creates the parents of a directory on the volume. Their permissions may be all that protects its files.
create_parents() {
    local parent=${1%/*}
    [ ! -d "$root$parent" ] || return 0
    create_parents "$parent"
    mkdir "$root$parent"
    if [ "$parent" = /var/lib/private ]; then
        chmod 700 "$root$parent"
    elif [ -d "$parent" ]; then
        chown --reference="$parent" "$root$parent"
        chmod --reference="$parent" "$root$parent"
    fi
}

# Copies a local directory with its owners. It appears on the volume only when it is complete.
import() {
    local staging=$root/.hotspare-import
    echo "copying $1 from $host to the volume; the original stays below the mount point"
    rm -rf "$staging"
    if [ -d "$1" ]; then
        cp -aT "$1" "$staging" || { rm -rf "$staging"; exit 1; }
    else
        mkdir "$staging"
    fi
    create_parents "$1"
    sync -f "$root"
    record "$1"
    mv -T "$staging" "$root$1"
    sync -f "$root"
}

prepare() {
    local directory public service source missing=() running=() conflict=$root/.hotspare-conflict
    check_accounts
    [ "${import_from:-$host}" != "$host" ] || rm -f "$conflict"
    for directory in "${directories[@]}"; do
        if mountpoint -q "$directory" && [ ! "$directory" -ef "$root$directory" ]; then
            refuse_foreign_mount "$directory"
        elif [ ! -e "$root$directory" ]; then
            missing+=("$directory")
            check_links "$directory"
            # The local directory is older than the one that the volume has lost.
            if [ -z "$import_from" ] && grep -sqxF "$directory" "$root/.hotspare-layout"; then
                refuse "$root$directory has disappeared from the volume" \
                    "Restore it, or set $option.importFrom to start with the local directory of that node."
            fi
            source=${import_from:-$(readlink "$records/.source${directory//\//:}" || true)}
            [ "${source:-$host}" = "$host" ] || refuse "$directory has not been imported from $source yet" \
                "Start the group on $source. To use the directory of $host instead, set $option.importFrom = \"$host\"."
        elif [ "$import_from" = "$host" ] && has_local_data "$directory"; then
            # The other nodes must not continue with the volume's data either.
            save conflict "$directory"
            # After this refusal, removing importFrom chooses the volume's data.
            mkdir -p "$records"
            grep -sqxF "$directory" "$records/.conflicts" || echo "$directory" >> "$records/.conflicts"
            status=1
        fi
    done
    [ ! -e "$conflict" ] || refuse "cannot import $(< "$conflict") from $import_from: the volume already has this directory" \
        "Remove $option.importFrom to start with the volume's data. To replace it, then rename the directory below $root and import again."
    [ ${#missing[@]} = 0 ] || check_mount_point "${missing[@]}"
    check_layout "${missing[@]}"
    [ $status = 0 ] || return 0
    [ ${#directories[@]} = 0 ] || save mount "$root"
    if [ ${#missing[@]} != 0 ]; then
        # After the first switch, the services still run on the local directories.
        for service in "${services[@]}"; do
            contains "$(systemctl show -P ActiveState "$service")" inactive failed || running+=("$service")
        done
        [ ${#running[@]} = 0 ] || systemctl stop "${running[@]}"
        for directory in "${missing[@]}"; do
            import "$directory"
        done
        [ ${#running[@]} = 0 ] || systemctl start --no-block "$target" "${running[@]}"
    fi
    for directory in "${directories[@]}"; do
        public=$(directory_in_place_of_link "$directory")
        [ -z "$public" ] || find "$public" -xdev -type d -empty -delete || true
    done
    save_layout
}

"$@"
exit $status
