# Assembles a system in $out by the rules of NixOS. In particular, a duplicate link fails the build.

mkdir -p "$out"/{sw/bin,etc/{systemd/system-generators,dbus-1/system.d,udev/rules.d}}
cd "$out"
units=etc/systemd/system

# Links are collected and created by one process, which is several times faster.
links=()
link() {
    links+=("$1" "$2")
}

create_links() {
    perl -MFile::Basename -MFile::Path=make_path -e '
        while (($source, $name) = splice @ARGV, 0, 2) {
            make_path dirname $name;
            unlink $name if $name =~ m{^sw/|\.(wants|requires)/}; # NixOS tolerates these duplicates
            symlink $source, $name or die "cannot link $name: $!\n";
        }' "${links[@]}"
}

# link_all DIRECTORY [FILE...]
link_all() {
    [ $# = 1 ] || ln -s -t "$@"
}

add_etc() {
    link "$2" "etc/$1"
    echo "$3 $1" >> etc-entries
}

add_unit() {
    local name=$1 strategy=$2 wanted_by=$3 required_by=$4 file=$5 other
    if [ -z "$file" ]; then
        ln -sf /dev/null "$units/$name"
    elif [ "$strategy" = asDropin ] || [ -e "$units/$name" ]; then
        link "$file" "$units/$name.d/overrides.conf"
    else
        link "$file" "$units/$name"
    fi
    for other in $wanted_by; do link "../$name" "$units/$other.wants/$name"; done
    for other in $required_by; do link "../$name" "$units/$other.requires/$name"; done
}

ln -s "$systemd" systemd
printf %s "$createUsers" > create-users
printf %s "$afterEtc" > after-etc
printf %s "$preSwitchChecks" > pre-switch-checks

# systemd's own units are in /etc too. Their aliases stay relative links.
cp -rsP --no-preserve=mode "$systemd/example/systemd/system" $units
(cd "$systemd/example/systemd/system" && find . -type l -exec cp -P --parents --remove-destination -t "$out/$units" {} +)
ln -sf multi-user.target $units/default.target

# NixOS ignores the .wants directories of packages.
for package in $(printf '%s\n' $systemdPackages | sort -u); do
    link_all $units $(find "$package/lib/systemd/system" -mindepth 1 -maxdepth 1 ! -name '*.wants' 2> /dev/null)
done
for package in $systemdPackages; do link_all etc/systemd/system-generators "$package"/lib/systemd/system-generators/*; done
for package in $dbusPackages; do link_all etc/dbus-1/system.d "$package"/share/dbus-1/system.d/*; done
for package in $udevPackages; do link_all etc/udev/rules.d "$package"/lib/udev/rules.d/*; done
for package in $systemPackages $docOutputs; do
    for file in "$package"/{bin,share/dbus-1/interfaces,share/doc}/*; do link "$file" "sw/${file#"$package"/}"; done
done
(cd etc && printf 'symlink %s\n' systemd/system systemd/system-generators dbus-1/system.d/* udev/rules.d/*) > etc-entries

# services/hardware/udev.nix rejects rules that refer to /usr or to missing programs.
for rules in etc/udev/rules.d/*; do
    if grep -HE '\B(/usr)?/s?bin/' "$rules" | grep -v /bin/sh; then exit 1; fi
    for program in $(sed -nE 's/.*(IMPORT\{program\}=|RUN\+=)"([^ "]+).*/\2/p' "$rules"); do
        [ -x "$program" ] || { echo "$rules runs $program, which does not exist" >&2; exit 1; }
    done
done
