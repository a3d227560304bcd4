"""A libvirt guest on a bridge, with one write to its disk per request."""

import os
from pathlib import Path

from nspawn import sh

from ..testbed import CLIENTS, NUMBERS, Testbed
from ..workload import ADDRESS, CANDIDATES, Workload

CLIENT = f"python3 -IS {CLIENTS}/bitmap.py {ADDRESS}"
COMPILE = "gcc -m16 -march=i386 -Os -Wall -Werror -ffreestanding -fno-pic -fno-toplevel-reorder -fno-stack-protector -fcf-protection=none -fno-asynchronous-unwind-tables"
BRIDGE = {
    "/etc/systemd/network/br0.netdev": "[NetDev]\nName=br0\nKind=bridge\n",
    "/etc/systemd/network/1.network": "[Match]\nName=eth1\n[Network]\nBridge=br0\n",
    **{
        f"/etc/systemd/network/br0-{name}.network": f"[Match]\nName=br0\nHost={name}\n[Network]\nAddress=192.0.2.{NUMBERS[name]}/24\nLinkLocalAddressing=no\n"
        for name in CANDIDATES
    },
}


def install_guest(testbed: Testbed) -> None:
    code, image = testbed.work / "guest.o", testbed.work / "guest.img"
    sh(*COMPILE.split(), "-c", str(Path(__file__).with_name("libvirt_guest.c")), "-o", str(code))
    sh("ld", "-m", "elf_i386", "--omagic", "-Ttext=0x7c00", "--oformat=binary", str(code), "-o", str(image))
    os.truncate(image, 1 << 20)
    testbed["alpha"].copy_from_host(str(image), "/var/lib/libvirt/images/guest.img")


WORKLOAD = Workload(
    title="libvirt",
    request=f"timeout 1 {CLIENT} write $N",
    stored=f"{CLIENT} read",
    processes="/usr/bin/qemu-system-x86_64 -name guest=",
    test_files=BRIDGE,
    kernels=CANDIDATES,
    slow_start=True,
    probe_interval=1,
    before_guide=install_guest,
)
