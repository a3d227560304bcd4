"""A site behind NAT whose administrator has sudo with a password, and no root login."""

from __future__ import annotations

import shlex
import shutil
from collections.abc import Sequence

from nspawn import Nspawn, sh

FILE = "/etc/hotspare/cluster.kdl"
MASQUERADE = "add table ip nat; add chain ip nat out { type nat hook postrouting priority 100; }; add rule ip nat out oif eth2 masquerade random"


def as_admin(command: str) -> str:
    return f"runuser -l admin -c {shlex.quote('export SUDO_ASKPASS=/usr/local/bin/askpass; ' + command)}"


def edit(node: Nspawn, line: str) -> None:
    """Adds a line to the group in the node's configuration file."""
    node.succeed(f"sed -i {shlex.quote(f'/candidates/a {line}')} {FILE}")


def after_wiring(node: Nspawn, commands: str) -> None:
    """Runs shell commands in the node's network namespace before each boot."""
    wire = node._wire

    def wire_and_run() -> None:
        wire()
        sh("ip", "netns", "exec", node.name, "sh", "-ec", commands)

    node._wire = wire_and_run  # type: ignore[method-assign]


def start_site(inside: Sequence[Nspawn], router: Nspawn, outside: Sequence[Nspawn], ssh_config: str) -> None:
    """Boots unconfigured nodes, of which those `inside` reach those `outside` only through NAT, and creates the user admin on each."""
    nodes = [*inside, *outside]
    for node in nodes:
        shutil.rmtree(node.root / "etc/hotspare", ignore_errors=True)
        for link in (node.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*"):
            link.unlink()
    for node in inside:
        after_wiring(node, f"ip link set eth2 down; ip addr flush dev eth2; ip route add default via 192.0.2.{router.number}")
    for node in outside:
        (node.root / "usr/lib/systemd/system/nginx.service").unlink()
        (node.root / "etc/init.d/nginx").unlink()
        after_wiring(node, "ip link set eth1 down; ip addr flush dev eth1")
    after_wiring(router, "sysctl -qw net.ipv4.ip_forward=1")
    for machine in (*nodes, router):
        machine.start()
    router.succeed(f"nft '{MASQUERADE}'")
    key = nodes[0].succeed("ssh-keygen -q -t ed25519 -N '' -f /root/key; cat /root/key")
    public_key = nodes[0].succeed("cat /root/key.pub")
    for node in nodes:
        node.succeed("useradd -m -s /bin/bash -G sudo admin; echo admin:secret | chpasswd; mkdir /home/admin/.ssh")
        node.copy_text("/usr/local/bin/askpass", "#!/bin/sh\necho secret\n")
        node.copy_text("/home/admin/.ssh/id_ed25519", key)
        node.copy_text("/home/admin/.ssh/authorized_keys", public_key)
        node.copy_text("/home/admin/.ssh/config", f"StrictHostKeyChecking accept-new\nRequestTTY force\n{ssh_config}")
        node.succeed("chmod +x /usr/local/bin/askpass; chown -R admin /home/admin; chmod -R go= /home/admin/.ssh")
        node.wait_for_unit("ssh.service")
