"""Creates keys with the flake's `keys` app, and builds the flake's template with them."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from machines.nixos_store import SYSTEM, Store

NODES = ["alpha", "beta", "witness"]
# Each destination is a directory, which exists once the package has been copied there.
STAND_INS = {
    "nix-copy-closure": '[ "$2" != root@unreachable ] && mkdir -p "$2"',
    "ssh": 'shift 2; cd "$1" && exec "$2" "$3" --out "$PWD/node.key"',
}


def check_template(store: Store, hotspare: Path, check: Callable[[str], AbstractContextManager[None]]) -> None:
    flake = store.work / "template"
    programs = store.work / "stand-ins/bin"
    programs.mkdir(parents=True)
    (programs / "hotspare").symlink_to(hotspare)
    for name, script in STAND_INS.items():
        (programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (programs / name).chmod(0o755)
    shutil.copytree(store.source / "templates/default", flake)

    def keys(*arguments: str) -> int:
        with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
            environment = {"PATH": f"{programs}:{os.environ['PATH']}", "HOTSPARE_PACKAGE": str(programs.parent), "XDG_RUNTIME_DIR": memory}
            done = subprocess.run([store.source / "packaging/nix/keys.sh", *arguments], cwd=flake, env=environment, capture_output=True, check=False)
            assert not os.listdir(memory), "a private key was left behind"
        return done.returncode

    def assert_pair(node: str, private: str) -> None:
        refusal = subprocess.run([hotspare, "keygen", "--out", flake / private], capture_output=True, text=True, check=False).stderr
        assert f"its public key is {(flake / f'keys/{node}.pub').read_text().strip()})" in refusal, refusal

    with check("the keys app creates a key on each node, and keeps an existing one"):
        for _ in range(2):
            shutil.rmtree(flake / "keys", ignore_errors=True)
            assert keys("alpha", "beta=root@192.0.2.2") == 0
            assert_pair("alpha", "root@alpha/node.key")
            assert_pair("beta", "root@192.0.2.2/node.key")
    with check("the keys app passes each new key to the encryption command"):
        assert keys("--encrypt", 'cat > "$NODE.secret"', *NODES) == 0
        assert_pair("witness", "witness.secret")
        assert not (flake / "alpha.secret").exists()
    with check("the keys app writes no public key after a failure"):
        assert [keys("unreachable"), keys("--encrypt", "false | cat", "gamma"), keys("../gamma"), keys("--encrypt"), keys()] == [1, 1, 64, 64, 64]
        assert sorted(os.listdir(flake / "keys")) == [f"{node}.pub" for node in NODES]
    with check("the template builds with those keys, and with the user's host names"):
        names = {"alpha": "attic", "beta": "basement", "witness": "router"}
        for example, node in names.items():
            (flake / "cluster.nix").write_text((flake / "cluster.nix").read_text().replace(example, node))
            (flake / f"keys/{example}.pub").rename(flake / f"keys/{node}.pub")
            (flake / f"hosts/{node}").mkdir(parents=True)
            (flake / f"hosts/{node}/configuration.nix").write_text(f'{{ nixpkgs.hostPlatform = "{SYSTEM}"; networking.hostName = "{node}"; }}\n')
        (flake / "flake.nix").write_text(store.with_local_inputs((flake / "flake.nix").read_text()))
        systems = store.build_all(flake, [f"nixosConfigurations.{node}.config.system.build.toplevel" for node in names.values()])
        has_nginx = {system.split("-nixos-system-")[1]: (store.host_path(system) / "etc/systemd/system/nginx.service").is_symlink() for system in systems}
        assert has_nginx == {"attic": True, "basement": True, "router": False}, has_nginx
        configuration = store.host_path(os.readlink(store.host_path(systems[0]) / "etc/hotspare/cluster.kdl")).read_text()
        assert f'key="{(flake / "keys/router.pub").read_text().strip()}"' in configuration, configuration
        assert store.flake_command("eval", "--raw", f"path:{flake}#apps.{SYSTEM}.keys.program").endswith("-hotspare-keys")
