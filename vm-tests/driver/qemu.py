"""Emulated machines: for the kernels, the devices and the peers that user-mode Linux (uml.py) has not. Slow: a processor here is a tenth of one."""

from __future__ import annotations

import json
import lzma
import re
import shutil
import socket
import tempfile
from pathlib import Path

from machine import Log
from nspawn import NETWORKS, sh
from virtual import MAC, MEMORY_MB, Virtual

# The distribution's kernel, and the peer that volumes are compared with.
PACKAGES = "linux-image-amd64,initramfs-tools,zstd"
# What it takes to mount the system: a distribution's own looks for a quarter of a minute where it could be.
FIRST = """#!/bin/sh
/bin/mount -t devtmpfs dev /dev
for module in {modules}; do /bin/insmod /$module.ko; done
/bin/mount -t ext4 -o rw /dev/vda /root
exec /bin/run-init /root /sbin/init
"""
FIRST_MODULES = ["virtio_blk", "ext4"]  # and what they need
# What takes an emulated processor a fifth of a boot, and is for nobody here: security modules without rules, pages cleared twice, ciphers that try
# themselves, generators that find nothing, the rules for wireless networks.
QUICK = "lsm=yama init_on_alloc=0 cryptomgr.notests"
GENERATORS = "debug getty gpt-auto hibernate-resume rc-local run ssh system-update sysv tpm2".split()
IDLE = """nvmf-autoconnect.service modprobe@nvme_fabrics.service systemd-networkd-persistent-storage.service systemd-udev-load-credentials.service
xfs_scrub_all.timer""".split()


def small_initrd(tree: Path) -> Path:
    """The first system in memory, made once for a tree of machines: a shell, the modules of its disk, its real system."""
    made = tree / "boot/initrd.lab"
    if made.exists():
        return made
    with tempfile.TemporaryDirectory(dir=tree / "tmp") as folder:
        fresh = Path(folder)
        for name in ("dev", "root", "bin"):
            (fresh / name).mkdir()
        klibc = tree / "usr/lib/klibc/bin"
        programs = {klibc / name: f"bin/{name}" for name in ("sh", "mount", "run-init")} | {tree / "usr/bin/kmod": "bin/insmod"}
        libraries = [tree / line for line in re.findall(r"/(\S+)", sh("chroot", str(tree), "ldd", "/usr/bin/kmod"))]
        programs |= {path: str(path.relative_to(tree)) for path in [*libraries, *(tree / "usr/lib").glob("klibc-*.so")]}
        for path, name in programs.items():
            (fresh / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, fresh / name)
        kernel = next((tree / "boot").glob("vmlinuz-*")).name.removeprefix("vmlinuz-")
        needed = sh("chroot", str(tree), "modprobe", "-a", "-S", kernel, "--show-depends", *FIRST_MODULES)
        packed = list(dict.fromkeys(re.findall(r"^insmod /(\S+\.ko\.xz)", needed, re.MULTILINE)))
        modules = [Path(path).name.removesuffix(".ko.xz") for path in packed]
        for module, path in zip(modules, packed, strict=True):
            (fresh / f"{module}.ko").write_bytes(lzma.decompress((tree / path).read_bytes()))
        (fresh / "init").write_text(FIRST.format(modules=" ".join(modules)))
        (fresh / "init").chmod(0o755)
        sh("chroot", str(tree), "bash", "-c", f"cd /tmp/{fresh.name} && find . | cpio -o -H newc --quiet > /boot/initrd.new && mv /boot/initrd.new /boot/initrd.lab")
    return made


class Qemu(Virtual):
    PAUSE = 3  # a look is half a dozen programs, which take it as long as half a second: with shorter pauses it does little else
    PORT = "/dev/virtio-ports/lab"
    AFTER = "Requires=dev-virtio\\x2dports-lab.device\nAfter=dev-virtio\\x2dports-lab.device\n"

    def __init__(self, name: str, number: int, tree: str, work: Path, log: Log, hosts: str) -> None:
        super().__init__(name, number, tree, work, log, hosts)
        self.devices: list[str] = []  # more of the emulator's command line, for a scenario that wants a device
        # An emulated processor takes its time to find a device.
        self._write("etc/systemd/system.conf.d/lab.conf", "[Manager]\nDefaultDeviceTimeoutSec=5min\n")
        self._write("etc/modules-load.d/lab.conf", "virtio_console\nvirtio_net\nvirtio_rng\n")
        self._write("etc/modprobe.d/lab.conf", "blacklist cfg80211\n")
        nowhere = [f"system/{unit}" for unit in IDLE] + [f"system-generators/systemd-{name}-generator" for name in GENERATORS]
        for name in nowhere:
            path = self.root / "etc/systemd" / name
            path.parent.mkdir(exist_ok=True)
            path.unlink(missing_ok=True)
            path.symlink_to("/dev/null")

    def monitor(self, command: str) -> None:
        """Runs a QMP command, such as `stop` or `cont`."""
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rw") as stream:
            connection.connect(str(self.folder / "qmp"))
            for name in ("qmp_capabilities", command):
                print(json.dumps({"execute": name}), file=stream, flush=True)
                reply = next(reply for reply in map(json.loads, stream) if reply.keys() & {"return", "error"})
                assert "return" in reply, reply

    def _command(self, line: int) -> list[str]:
        boot = self.root / "boot"
        kernel = next(boot.glob("vmlinuz-*"))
        command = ["qemu-system-x86_64", "-accel", "tcg,thread=multi", "-cpu", "Nehalem", "-smp", "1", "-m", str(MEMORY_MB)]
        command += ["-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio", "-qmp", f"unix:{self.folder}/qmp,server=on,wait=off"]
        command += ["-kernel", str(kernel), "-initrd", str(boot / "initrd.lab")]
        command += ["-append", f"{QUICK} root=/dev/vda rw console=ttyS0 net.ifnames=0 quiet panic=1 mitigations=off systemd.show_status=no systemd.condition_needs_update=no"]
        for disk in self.disks:
            command += ["-drive", f"file={disk},if=virtio,format=raw,cache=writeback"]
        command += ["-device", f"virtio-net-pci,mac={MAC.format(vlan=0, number=self.number)}"]  # eth0, which goes nowhere
        for vlan in NETWORKS:
            command += ["-netdev", f"tap,id=n{vlan},ifname={self._veth(vlan)},script=no,downscript=no,vhost=off"]
            command += ["-device", f"virtio-net-pci,netdev=n{vlan},mac={MAC.format(vlan=vlan, number=self.number)}"]
        command += ["-device", "virtio-rng-pci", "-device", "virtio-serial-pci"]
        command += ["-chardev", f"socket,id=lab,fd={line}", "-device", "virtserialport,chardev=lab,name=lab"]
        return command + self.devices
