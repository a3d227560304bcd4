# Remembers on which volume each directory is stored, across configurations. locations.nix sets the variables.
#
#   check          refuses a switch that would start a service without the data that it has on a volume
#   verify PATH... does the same for these directories and for $units, before their group starts
#   record         stores the locations of this configuration, except for those that would be refused
#
# A location is DISK:PATH, where DISK is a volume, a logical volume on it, or a shared disk.
set -euo pipefail
shopt -s nullglob

declare -A current=() devices=() recorded=() recorded_units=()
status=0

refuse() {
    printf '%s\n' "hotspare: $1" "${@:2}" >&2
    status=1
}

is_within_any() {
    local tree
    for tree in "${@:2}"; do
        [[ $1/ != "$tree"/* ]] || return 0
    done
    return 1
}

# locate TABLE PATH prints the location of a path, or nothing if it is local.
locate() {
    local -n table=$1
    local prefix=$2
    while [[ $prefix == /* ]]; do
        if [ -n "${table[$prefix]-}" ]; then
            echo "${table[$prefix]}${2#"$prefix"}"
            return
        fi
        prefix=${prefix%/*}
    done
}

# volume_of LOCATION prints the volume or shared disk, without any logical volume.
volume_of() {
    if [[ $1 == /* ]]; then disk_of "$1"; else echo "${1%%[/:]*}"; fi
}

# read_mounts TABLE DEVICES FILE adds the mounts and binds that a cluster.kdl gives to this node, and the device of each disk.
read_mounts() {
    local -n mounts=$1 backings=$2
    local -A sources=()
    local keyword first second disk= is_candidate=1 line path
    local pattern='^[[:space:]]*([a-z]+) "([^"]+)"( "([^"]+)")?' logical=' lv="([^"]+)"'
    while IFS= read -r line; do
        [[ $line =~ $pattern ]] || continue
        keyword=${BASH_REMATCH[1]} first=${BASH_REMATCH[2]} second=${BASH_REMATCH[4]}
        # A hand-written file can name its volumes in a syntax that the pattern does not match.
        [[ -n $disk || ! $keyword =~ ^(backing|mount)$ ]] || continue
        case $is_candidate$keyword in
        *group) is_candidate=1 ;;
        *candidates) [[ $line == *"\"$host\""* ]] || is_candidate= ;;
        1volume) disk=$first ;;
        1shared) disk=$first backings[$first]=$first ;;
        1backing) [[ $line == *' node="'* && $line != *" node=\"$host\""* ]] || backings[$disk]=$first ;;
        1mount)
            path=$(realpath -ms "$first")
            mounts[$path]=$disk:
            [[ ! $line =~ $logical ]] || mounts[$path]=$disk/${BASH_REMATCH[1]}:
            ;;
        1bind) sources[$(realpath -ms "$second")]=$(realpath -ms "$first") ;;
        esac
    done < "$3"
    for path in "${!sources[@]}"; do
        mounts[$path]=$(locate "$1" "${sources[$path]}")
    done
}

# current_name LOCATION DEVICE prints a recorded location with the name that its disk has now.
current_name() {
    local old name
    old=$(volume_of "$1")
    if [ -z "${devices[$old]-}" ]; then
        for name in "${!devices[@]}"; do
            if [[ ${devices[$name]} == "$2" || ${devices[$name]} -ef $2 ]]; then
                echo "$name${1#"$old"}"
                return
            fi
        done
    fi
    echo "$1"
}

read_records() {
    local file lines
    for file in "$records"/:*; do
        mapfile -t lines < "$file"
        recorded[${lines[0]}]=$(current_name "${lines[1]}" "${lines[3]-}")
        recorded_units[${lines[0]}]=${lines[2]}
    done
}

# save FILE LINE...
save() {
    printf '%s\n' "${@:2}" > "${1%/*}/.new"
    sync "${1%/*}/.new"
    mv "${1%/*}/.new" "$1"
}

# Earlier releases kept no records, so the first ones come from the active configuration.
seed_records() {
    local -A previous=() previous_devices=()
    local path
    [ ! -d "$records" ] && [ -e "$active" ] || return 0
    read_mounts previous previous_devices "$active"
    mkdir -p "$records.new"
    for path in "${!previous[@]}"; do
        [ -n "${previous[$path]}" ] || continue
        save "$records.new/${path//\//:}" "$path" "${previous[$path]}" "" "${previous_devices[$(volume_of "${previous[$path]}")]-}"
    done
    mv -T "$records.new" "$records"
}

has_moved() {
    local before
    before=$(locate recorded "$1")
    [ -n "$before" ] && [ "$before" != "$(locate current "$1")" ]
}

# refuse_move PATH CONSEQUENCE
refuse_move() {
    local before path files=()
    before=$(locate recorded "$1")
    for path in "${!recorded[@]}"; do
        ! is_within_any "$1" "$path" || files+=("$records/${path//\//:}")
    done
    [[ $before != *: ]] || before+=/
    refuse "the data of $1 is in ${before##*:} on the volume ${before%:*}, but $2" \
        "Keep its previous group and mounts, or move the data as \"Move state to other storage\" in the manual describes." \
        "Once the data is moved or no longer needed, run on all candidates: rm ${files[*]@Q}"
}

# Checks the given trees, and the recorded directories within them.
check_trees() {
    local path after
    while IFS= read -r path; do
        is_within_any "$path" "$@" && has_moved "$path" || continue
        after=$(locate current "$path")
        [[ $after != *: ]] || after+=/
        refuse_move "$path" "this configuration would use ${after:+${after##*:} on the volume }$(disk_of "${after:-the local disk}")"
    done < <(printf '%s\n' "$@" "${!recorded[@]}" | sort -u)
}

disk_of() {
    echo "${1%:*}"
}

# keeps_data UNIT PATH tests whether a unit still reaches the data of a path that is no longer its state directory.
keeps_data() {
    local before=${recorded[$2]} path after disks=()
    for path in "${!directories[@]}"; do
        [[ " ${directories[$path]} " == *" $1 "* ]] || continue
        after=$(locate current "$path")
        # Only the mount point has changed.
        [ "$after" != "$before" ] || return 0
        disks+=("$(disk_of "$after")")
    done
    ! has_moved "$2" && [[ ${#disks[@]} == 0 || " ${disks[*]} " == *" $(disk_of "$before") "* ]]
}

# A service may leave its group, or exclude its directory, and still run.
check_former_directories() {
    local path unit units
    for path in "${!recorded[@]}"; do
        ! is_within_any "$path" "${!directories[@]}" || continue
        read -ra units <<< "${recorded_units[$path]}"
        for unit in "${units[@]}"; do
            if [[ " ${enabled[*]} " == *" $unit "* ]] && ! keeps_data "$unit" "$path"; then
                refuse_move "$path" "this configuration would start $unit without it"
                break
            fi
        done
    done
}

# A node that was no candidate of the previous group knows only the names that it listed.
arrivals() {
    local file entry
    for file in "$records"/[!:]*:*; do
        entry=${file##*/}
        if [[ " ${local_names[*]} " == *" ${entry#*:} "* && " ${listed[*]} " != *" $entry "* ]]; then
            echo "$entry"
        fi
    done
}

# `modules` gives a volume a default mount point, although a guest or an iSCSI target may be using its block device.
check_raw_volumes() {
    local -A previous=() previous_devices=()
    local disk
    [ -e "$active" ] || return 0
    read_mounts previous previous_devices "$active"
    for disk in "${!previous_devices[@]}"; do
        if [[ ${current[/srv/hotspare/$disk]-} == "$disk:" && " ${previous[*]} ${recorded[*]}" != *" $disk"[:/]* ]]; then
            refuse "the volume $disk has been used as a block device, but this configuration would mount it" \
                "Set the group's stateVolume to another volume or to null. If nothing uses the device, set the volume's mount.path to another directory."
        fi
    done
}

# A service that is already in a group has written only on the primaries, so this node's empty directory proves nothing.
check_new_directories() {
    local path other unit units
    for path in "${without_import[@]}"; do
        for other in "${!recorded[@]}"; do
            if is_within_any "$path" "$other" || is_within_any "$other" "$path"; then
                continue 2
            fi
        done
        read -ra units <<< "${directories[$path]-}"
        for unit in "${units[@]}"; do
            if [ -e "$generated/$unit.d/50-hotspare.conf" ]; then
                refuse "cannot add $path to a volume: $unit is already in a group, so another node may have data there" \
                    "Set the group's importFrom on all nodes to the node that has this data, or to the standby if none has."
                break
            fi
        done
    done
}

check() {
    local entry
    seed_records
    read_records
    check_raw_volumes
    check_trees "${!directories[@]}" "${!current[@]}"
    check_former_directories
    check_new_directories
    while IFS= read -r entry; do
        refuse "the data of ${entry#*:} is on the storage of group ${entry%%:*}, but this configuration would start it in another group" \
            "Keep its previous group, or move the data as \"Move state to other storage\" in the manual describes." \
            "Once the data is moved or no longer needed, run on $host: rm '$records/$entry'"
    done < <(arrivals)
}

verify() {
    read_records
    check_trees "$@"
    read -ra enabled <<< "${units-}"
    check_former_directories
}

record() {
    local path location entry
    mkdir -p "$records"
    read_records
    for path in "${!current[@]}" "${!directories[@]}"; do
        location=$(locate current "$path")
        [ -n "$location" ] && ! has_moved "$path" || continue
        save "$records/${path//\//:}" "$path" "$location" "${directories[$path]:-${recorded_units[$path]-}}" "${devices[$(volume_of "$location")]-}"
    done
    for entry in "${listed[@]}"; do
        if [[ " ${local_names[*]} " == *" ${entry#*:} "* ]]; then
            rm -f "$records/$entry"
        else
            touch "$records/$entry"
        fi
    done
    sync "$records"
}

read_mounts current devices "$configuration"
"$@"
exit $status
