"""What all virtual machines have in common, whoever runs them: user-mode Linux (uml.py) or an emulator (qemu.py).

    driver (namespaces of its own, no uplink)
      bridges br1, br2 --- tap --- [alpha: eth1, eth2; /dev/vda system, /dev/vdb and vdc for the scenario]

A node is one for what a container has not: a kernel of its own, with its block devices, modules and watchdogs. Its system is made of the same
tree, and configured by the same code, as that of a container. Power is cut as a plug is pulled: the links go down first, then the program
that runs the machine is killed. What its kernel had not written to a disk is lost then; what it had is there.
"""

from __future__ import annotations

import base64
import select
import socket
import subprocess
import time
from pathlib import Path

from machine import TIMED_OUT, Log, MachineError
from nspawn import NETWORKS, Nspawn, sh

# Beside what a container has; the kernel comes from whoever runs the machine.
PACKAGES = "dmsetup,fdisk,lvm2,thin-provisioning-tools,cryptsetup-bin,mdadm,open-iscsi,multipath-tools,sg3-utils,nvme-cli,e2fsprogs,xfsprogs,postgresql,fio,network-manager,drbd-utils"
MEMORY_MB = 1024
DATA_MB = 128
MAC = "52:54:00:00:{vlan:02x}:{number:02x}"
# What a fresh system starts and a test does not need; an emulated processor is slow.
IDLE = """NetworkManager.service e2scrub_reap.service e2scrub_all.timer apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer fstrim.timer
getty.target systemd-rfkill.socket modprobe@drm.service modprobe@efi_pstore.service modprobe@fuse.service sys-fs-fuse-connections.mount systemd-binfmt.service
proc-sys-fs-binfmt_misc.automount dev-hugepages.mount dev-mqueue.mount sys-kernel-tracing.mount systemd-user-sessions.service systemd-pcrmachine.service
multipathd.service multipathd.socket multipathd-queueing.service systemd-pcrphase-sysinit.service systemd-pcrphase.service systemd-tpm2-setup-early.service systemd-tpm2-setup.service systemd-pstore.service""".split()
# Nothing of the rest of what a machine has is looked for.
TRIGGER = """[Service]
ExecStart=
ExecStart=-udevadm trigger --type=devices --action=add --prioritized-subsystem=block --subsystem-match=block --subsystem-match=net --subsystem-match=virtio-ports --subsystem-match=misc
"""
# A shell on a line that only the host sees, as the NixOS driver has one; each command is a process of its own.
AGENT = """[Unit]
Description=The lab's way in
DefaultDependencies=no
{after}Conflicts=shutdown.target
Before=shutdown.target
IgnoreOnIsolate=yes
[Service]
ExecStart=/usr/bin/bash /usr/local/lib/lab-agent
Restart=always
RestartSec=1
StandardInput=null
Environment=HOME=/root LC_ALL=C.UTF-8 PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
[Install]
WantedBy=basic.target
"""
AGENT_SCRIPT = """exec 3<>{port}
[ ! -t 3 ] || stty raw -echo <&3
echo hello >&3
while read -r id limit text <&3; do
    (
        printf %s "$text" | base64 -d > /run/lab-$id
        SECONDS=0
        timeout -k 5 "$limit" bash /run/lab-$id > /run/lab-$id.out 2>&1 < /dev/null
        status=$?
        [ $status != 137 ] || [ $SECONDS -le "${{limit%.*}}" ] || status=124  # it had to be killed after the timeout
        printf '%s %s %s\\n' "$id" "$status" "$(base64 -w0 /run/lab-$id.out)" >&3
        rm -f /run/lab-$id /run/lab-$id.out
    ) 3>&3
done
"""


class Virtual(Nspawn):
    """The same files as a container's, booted by a kernel of its own."""

    SYSTEM = "/dev/vda"  # what its kernel calls its first disk
    PAUSE = 0.3  # a look costs a tenth of a second there
    MASKED = IDLE
    PORT, AFTER = "", ""  # the agent's line, and what has to be there before it

    def __init__(self, name: str, number: int, tree: str, work: Path, log: Log, hosts: str) -> None:
        super().__init__(name, number, tree, work, log, hosts)
        self.folder, self.data_mb = work / name, DATA_MB
        self.disks = [self.folder / name for name in ("system.img", "data.img", "other.img")]
        self.agent: socket.socket | None = None
        self.heard = b""
        self.commands = 0
        self._write("etc/systemd/system/lab-agent.service", AGENT.format(after=self.AFTER))
        self._write("usr/local/lib/lab-agent", AGENT_SCRIPT.format(port=self.PORT))
        self._write("etc/fstab", f"{self.SYSTEM} / ext4 rw 0 1\n")
        for vlan, (net4, net6) in NETWORKS.items():
            text = f"[Match]\nName=eth{vlan}\n[Network]\nAddress={net4}.{number}/24\nLinkLocalAddressing=no\nIPv6AcceptRA=no\nKeepConfiguration=yes\n"
            self._write(f"etc/systemd/network/{vlan}.network", text + f"[Address]\nAddress={net6}{number:x}/64\nDuplicateAddressDetection=none\n")
        wants = self.root / "etc/systemd/system"
        for target, unit in (("basic.target", "/etc/systemd/system/lab-agent.service"), ("multi-user.target", "/usr/lib/systemd/system/systemd-networkd.service")):
            (wants / f"{target}.wants").mkdir(parents=True, exist_ok=True)
            (wants / f"{target}.wants" / Path(unit).name).symlink_to(unit)
        self._write("etc/systemd/system/systemd-udev-trigger.service.d/lab.conf", TRIGGER)
        if self.MASKED:  # most of these scenarios do not use the package's database cluster
            self._write("etc/postgresql/17/main/start.conf", "manual\n")
        for unit in self.MASKED:
            (wants / unit).unlink(missing_ok=True)
            (wants / unit).symlink_to("/dev/null")

    def _command(self, line: int) -> list[str]:
        """What runs the machine; `line` is the file descriptor of the agent's line."""
        raise NotImplementedError

    def fill_data(self, command: str, folder: str) -> None:
        """Before the first start: runs `command` in the machine's tree, at the speed of this one, and makes a file system of `folder`
        on the data disk. It leaves room behind it."""
        sh("chroot", str(self.root), "/bin/bash", "-c", command)
        sh("mke2fs", "-q", "-t", "ext4", "-d", str(self.root / folder.lstrip("/")), str(self.disks[1]), f"{self.data_mb - 4}M")

    def _wire(self) -> None:
        for vlan in NETWORKS:
            sh("ip", "tuntap", "add", self._veth(vlan), "mode", "tap", "vnet_hdr")
            sh("ip", "link", "set", self._veth(vlan), "master", f"br{vlan}", "up")

    def start(self, allow_reboot: bool = False) -> None:
        if self.process:
            return
        if not self.disks[0].exists():
            sh("mke2fs", "-q", "-t", "ext4", "-d", str(self.root), str(self.disks[0]), "3500M")
            for disk in self.disks[1:]:
                with disk.open("ab") as file:
                    file.truncate(self.data_mb << 20)
        self._wire()
        self.agent, theirs = socket.socketpair()
        with theirs, self.console.open("ab") as console:
            # Before whatever else this machine does: a processor that stands still is another test.
            self._launch(self._command(theirs.fileno()), console, (theirs.fileno(),))
        self.heard, self.booted = b"", False

    def wait_booted(self) -> None:
        """Waits for the agent. What was started since is waited for by the scenario."""
        deadline = time.monotonic() + 180
        if self._line(deadline) is None:
            raise MachineError(f"{self.name} did not boot:\n{self.console.read_text(errors='replace')[-2000:]}")
        self.booted = True

    def _line(self, deadline: float) -> bytes | None:
        assert self.agent
        while b"\n" not in self.heard:
            left = deadline - time.monotonic()
            if left <= 0 or not select.select([self.agent], [], [], left)[0]:
                return None
            some = self.agent.recv(1 << 16)
            if not some:
                return None
            self.heard += some
        line, self.heard = self.heard.split(b"\n", 1)
        return line

    def run(self, command: str, timeout: float | None) -> tuple[int, str]:
        if not self.booted:
            self.wait_booted()
        assert self.agent
        self.commands += 1
        limit = timeout or 900
        text = base64.b64encode(f"set -euo pipefail; {command}".encode()).decode()
        try:
            self.agent.sendall(f"{self.commands} {limit} {text}\n".encode())
        except OSError:
            return TIMED_OUT, self._last_words()
        while line := self._line(time.monotonic() + limit + 30):
            words = line.decode(errors="replace").split(" ")
            if words[0] == str(self.commands):
                return int(words[1]), base64.b64decode(words[2]).decode(errors="replace") if len(words) > 2 else ""
        return TIMED_OUT, self._last_words()

    def _last_words(self) -> str:
        """Of a machine that does not answer: what its kernel said last."""
        return f"{self.name} does not answer; its console:\n{self.console.read_text(errors='replace')[-4000:]}"

    def _gone(self, timeout: float = 90) -> None:
        super()._gone(timeout)
        if self.agent:
            self.agent.close()
            self.agent = None
