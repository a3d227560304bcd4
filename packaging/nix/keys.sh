#!/usr/bin/env bash
# The flake's `keys` app. flake.nix sets $HOTSPARE_PACKAGE.
set -euo pipefail

usage() {
    cat << 'END'
Usage: nix run .#keys -- NODE[=DESTINATION]...
       nix run .#keys -- --encrypt COMMAND NODE...

Create a key for each node that has no keys/NODE.pub, and write that file.

By default, the private key is created on the node, as /etc/hotspare/node.key. DESTINATION is its SSH
destination, root@NODE by default. The node must have the architecture of this machine.

With --encrypt, the key is created in memory on this machine. The shell command COMMAND gets the key on
standard input, and the node's name in $NODE:

  nix run .#keys -- --encrypt 'agenix -e keys/$NODE.age' alpha beta witness
END
}

fail() {
    printf '%s\n' "hotspare-keys: $1" "${@:2}" >&2
    exit 1
}

# create_on DESTINATION prints the public key of a node, and keeps any key that it already has.
create_on() {
    local output
    nix-copy-closure --to "$1" "$HOTSPARE_PACKAGE" >&2 || return
    output=$(ssh -n -- "$1" "$HOTSPARE_PACKAGE/bin/hotspare" keygen 2>&1) || true
    [[ $output =~ [A-Za-z0-9+/]{43}=($|\)|$'\n') ]] || fail "$output"
    echo "${BASH_REMATCH[0]:0:44}"
}

# create_here NODE prints the public key once the command has stored the private one.
create_here() {
    local public
    public=$("$HOTSPARE_PACKAGE/bin/hotspare" keygen --force --out "$memory/key" 2> "$memory/log") || fail "$(< "$memory/log")"
    NODE=$1 bash -o pipefail -c "$encrypt" < "$memory/key" >&2 || return
    echo "$public"
}

encrypt=
case ${1-} in
-h | --help) usage && exit ;;
--encrypt) [ -z "${2-}" ] || { encrypt=$2 && shift 2; } ;;
esac
[ $# != 0 ] || { usage >&2 && exit 64; }
for argument; do
    [[ $argument =~ ^[a-zA-Z0-9][a-zA-Z0-9.-]*(=[^-].*)?$ ]] || { usage >&2 && exit 64; }
done

if [ -n "$encrypt" ]; then
    memory=$(mktemp -d -p "${XDG_RUNTIME_DIR:-/dev/shm}")
    trap 'rm -rf "$memory"' EXIT
    [[ $(stat -f -c %T "$memory") =~ ^(tmpfs|ramfs)$ ]] ||
        fail "${memory%/*} would store the private keys on a disk" "Set XDG_RUNTIME_DIR to a directory on a tmpfs."
fi

mkdir -p keys
for argument; do
    node=${argument%%=*} destination=root@$argument
    [[ $argument != *=* ]] || destination=${argument#*=}
    if [ -s "keys/$node.pub" ]; then
        echo "keys/$node.pub already exists"
        continue
    fi
    if [ -n "$encrypt" ]; then
        public=$(create_here "$node")
    else
        public=$(create_on "$destination")
    fi || fail "cannot create the key of $node"
    echo "$public" > "keys/$node.pub"
    echo "wrote keys/$node.pub"
done
echo "If the flake is in a Git repository, run: git add keys"
