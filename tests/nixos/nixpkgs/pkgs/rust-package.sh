# The phases of buildRustPackage. Compilation is replaced by the programs in /programs.

substituteInPlace() {
    local files=() file
    while [[ $1 != --* ]]; do
        files+=("$1")
        shift
    done
    [ "$1" = --replace-fail ]
    for file in "${files[@]}"; do
        grep -qF -- "$2" "$file" || { echo "substituteInPlace: $file does not contain $2" >&2; exit 1; }
        sed -i "s#$2#$3#g" "$file"
    done
}

cp -r "$src" source
chmod u+w source
cd source
mkdir -p "target/$system/release/examples" "$out/bin"
for program in /programs/*; do
    case $program in
    */lab-*) ln -s "$program" "target/$system/release/examples" ;;
    *) cp "$program" "$out/bin" ;;
    esac
done
eval "$postInstall"
mkdir -p "$man/share" "$doc/share"
mv "$out/share/man" "$man/share"
mv "$out/share/doc" "$doc/share"
