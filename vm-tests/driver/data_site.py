"""Containers with a service that writes to a directory, for the commands that move it to a volume and back.

A container has no NBD or ublk device of its own. The volume's NBD socket is therefore attached to a loop device through
nbdfuse, which cannot grow. The scenarios in virtual machines use the kernel's drivers.
"""

from __future__ import annotations

import shlex
import shutil

import packages
from machine import until
from nspawn import Nspawn

DATA = "/srv/data"
BACKING = "/var/lib/hotspare-volumes/data.img"
SETUP = "hotspare setup alpha beta witness --witness witness --unit app.service"

# The data stays on each node until a test adds a volume.
SETUP_WITHOUT_VOLUME = f"{SETUP} --exclude {DATA}"

DEVICE_FILES = {
    "etc/tmpfiles.d/devices.conf": "c /dev/fuse 0600 - - - 10:229\nc /dev/loop-control 0600 - - - 10:237\nd /dev/hotspare\n"
    + "".join(f"b /dev/loop{number} 0600 - - - 7:{number}\n" for number in range(64)),
    "etc/systemd/system/hotspare-volume@.service.d/socket.conf": """[Service]
ExecStartPre=/bin/sh -c "sed 's/^ *mount .*/frontend socket/; /^ *bind /d' /etc/hotspare/cluster.kdl > /run/socket-%i.kdl"
ExecStart=
ExecStart=/usr/bin/hotspare-replicate --config /run/socket-%i.kdl serve %i
ExecStartPost=/usr/bin/systemctl restart lab-device@%i
ExecStop=/usr/bin/systemctl stop lab-device@%i
""",
    "etc/systemd/system/lab-device@.service": """[Unit]
StartLimitIntervalSec=0
# Like a kernel device, it outlasts the file system during a shutdown.
DefaultDependencies=no
[Service]
Slice=system.slice
Type=notify
NotifyAccess=all
RuntimeDirectory=lab-device-%i
ExecStart=/usr/bin/unshare --mount /bin/bash -e /usr/local/lib/device %i
ExecStopPost=/bin/rm -f /dev/hotspare/%i
KillSignal=SIGKILL
SuccessExitStatus=SIGKILL
""",
    # In its own mount namespace, nbdfuse never has to unmount the file system that it serves.
    "usr/local/lib/device": """umount --quiet --lazy /srv/* $(awk '/^.dev.loop/ { print $2 }' /proc/mounts) || true
cd "$RUNTIME_DIRECTORY"; touch disk; mkfifo ready
nbdfuse -C 1 -P ready "$PWD/disk" --unix /run/hotspare-replicate/$1.nbd &
cat ready
device=$(losetup --find --show disk)
exec 3< $device
losetup --detach $device  # takes effect when the device is closed
ln -sf $device /dev/hotspare/$1
systemd-notify --ready
wait
""",
}
FILES = DEVICE_FILES | {
    "etc/systemd/system/app.service": """[Service]
ExecStartPre=/bin/sh /root/precondition
ExecStart=/bin/bash -e /usr/local/lib/app
""",
    "root/precondition": "",
    "root/acknowledged": "",
    "usr/local/lib/app": f"""while n=$EPOCHREALTIME; do
    echo $n >> {DATA}/log; sync {DATA}/log; echo $n >> /root/acknowledged; sleep 0.3
done
""",
}


class DataSite:
    """Three hosts without a cluster. The service runs on the first."""

    def __init__(self, alpha: Nspawn, beta: Nspawn, witness: Nspawn) -> None:
        self.candidates = (alpha, beta)
        self.nodes = (alpha, beta, witness)
        # setup adopts this file, whose outage budget allows for a stalled host.
        nodes = (witness.root / "etc/hotspare/cluster.kdl").read_text().split("group")[0]
        group = 'group "default" {\n    candidates "alpha" "beta"\n    outage-budget "6s"\n    unit "app.service"\n}\n'
        for node in self.nodes:
            shutil.rmtree(node.root / "etc/hotspare")
            wants = node.root / "etc/systemd/system/multi-user.target.wants"
            for link in [*wants.glob("hotspare*"), *wants.glob("nginx*")]:
                link.unlink()
            for path, text in (FILES if node in self.candidates else {"etc/hotspare/cluster.kdl": nodes + group}).items():
                (node.root / path).parent.mkdir(parents=True, exist_ok=True)
                (node.root / path).write_text(text)
            node.start()
        packages.logins(*self.nodes)
        alpha.succeed(f"mkdir {DATA}; head -c 3M /dev/urandom > {DATA}/blob; systemctl start app")
        self.blob = alpha.succeed(f"cksum < {DATA}/blob")

    def assert_intact(self) -> Nspawn:
        """Waits for the service to run on one node, checks that it has every acknowledged write, and returns that node."""

        def writers() -> list[Nspawn]:
            return [node for node in self.candidates if node.execute("systemctl is-active app")[0] == 0]

        for node in self.candidates:
            node.wait_until_succeeds("! jq -e '.pending and (.pending.standby | not)' /run/hotspare-session/state.json", timeout=120)
        running = until(lambda: writers() or None, 60, 0.3)
        assert running and len(running) == 1, f"the service runs on {running}"
        node = running[0]
        count = int(node.succeed("wc -l < /root/acknowledged"))
        node.wait_until_succeeds(f"test $(wc -l < /root/acknowledged) -gt {count}")
        acknowledged = {line for each in self.candidates for line in each.succeed("cat /root/acknowledged").split()}
        missing = acknowledged - set(node.succeed(f"cat {DATA}/log").split())
        assert not missing, f"{node.name} lacks {len(missing)} acknowledged writes"
        assert node.succeed(f"cksum < {DATA}/blob") == self.blob
        return node

    def forget_writes(self) -> None:
        """Accepts the loss of the writes so far, after a restore."""
        for node in self.candidates:
            node.succeed(": > /root/acknowledged")

    def require(self, condition: str) -> None:
        """Makes each start of the service fail unless a shell condition holds."""
        for node in self.candidates:
            node.copy_text("/root/precondition", condition)


def run(node: Nspawn, command: str) -> str:
    return node.succeed(f"{command} 2>&1", timeout=300)


def refuse(node: Nspawn, command: str, *messages: str) -> None:
    output = node.fail(f"{command} 2>&1", timeout=300)
    assert all(message in output for message in messages), output


def interrupt(node: Nspawn, command: str, at: str, cut: bool = False) -> None:
    """Runs a command until it prints `at`. Then kills all of its processes, or with `cut` its ssh connections."""
    command = command.replace("hotspare setup", "hotspare setup -v")
    victims = f"pkill -KILL --cgroup /system.slice/command.service -x '{'ssh' if cut else 'hotspare|ssh'}'"
    script = f"{command} 2>&1 | tee /root/output | (grep -m1 {shlex.quote(at)} && {victims} && cat)"
    node.succeed(f"systemd-run -q --wait --collect --unit=command sh -c {shlex.quote(script)} || (cat /root/output; false)", timeout=300)
