"""User-mode Linux: a kernel that is a program of this machine's, at nearly its speed, where there is no hardware help for virtual machines.

It is built once, from the distribution's newest source: the one that Debian has ready-made cannot run on processors with AMX.
"""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
import tempfile
from pathlib import Path

from machine import Log, MachineError
from nspawn import NETWORKS, sh
from virtual import MAC, MEMORY_MB, Virtual

# Of a kernel that a scenario can ask everything of: on top of the few things that user-mode Linux has by default.
BUILT_IN = """MODULES MODULE_UNLOAD SWAP MEMCG CGROUP_PIDS CGROUP_BPF BPF_SYSCALL NAMESPACES PID_NS USER_NS SECCOMP SECCOMP_FILTER FHANDLE EPOLL SIGNALFD TIMERFD
INOTIFY_USER FANOTIFY IO_URING AIO TMPFS_POSIX_ACL TMPFS_XATTR EXT4_FS_POSIX_ACL EXT4_FS_SECURITY XFS_FS AUTOFS_FS BLK_DEV_LOOP BLK_DEV_NBD
BLK_DEV_UBLK BLK_DEV_DRBD BLK_DEV_BSG MD BLK_DEV_MD MD_RAID1 BLK_DEV_DM DM_DELAY DM_FLAKEY DM_SNAPSHOT DM_CRYPT DM_THIN_PROVISIONING DM_MULTIPATH DM_LOG_WRITES
CRYPTO_AES CRYPTO_XTS BTRFS_FS SCSI BLK_DEV_SD CHR_DEV_SG SCSI_LOWLEVEL ISCSI_TCP TARGET_CORE TCM_IBLOCK
TCM_FILEIO ISCSI_TARGET CONFIGFS_FS NVME_TCP NVME_TARGET NVME_TARGET_TCP IPV6 TUN VETH DUMMY BRIDGE WATCHDOG_CORE UNIX_DIAG INET_DIAG INET_UDP_DIAG INET_DIAG_DESTROY PACKET_DIAG
NETLINK_DIAG NETFILTER NF_CONNTRACK NF_TABLES NF_TABLES_INET NF_TABLES_NETDEV NF_TABLES_IPV4 NF_TABLES_IPV6 NF_TABLES_ARP NFT_CT NFT_NUMGEN NFT_LIMIT
NFT_REJECT UML_NET_VECTOR WATCHDOG WATCHDOG_SYSFS SUSPEND UML_RTC RTC_CLASS HW_RANDOM UML_RANDOM DEBUG_FS PSI CRYPTO_CRC32C IKCONFIG_PROC KEYS TMPFS
NET_SCHED NET_SCH_TBF IP_VS IP_VS_PROTO_TCP IP_VS_PROTO_UDP IP_VS_RR IP_VS_WRR IP_VS_WLC NFSD NFSD_V4 NFS_FS NFS_V4 NFS_V4_2 CRYPTO_USER_API_SKCIPHER CRYPTO_SHA256
OVERLAY_FS POSIX_MQUEUE NET_NS CGROUP_DEVICE NETFILTER_ADVANCED BRIDGE_NETFILTER NF_NAT NFT_NAT NFT_MASQ NFT_COMPAT NETFILTER_XTABLES NETFILTER_XT_NAT
NETFILTER_XT_TARGET_MASQUERADE NETFILTER_XT_MATCH_ADDRTYPE NETFILTER_XT_MATCH_CONNTRACK NETFILTER_XT_MATCH_COMMENT NETFILTER_XT_MARK WIREGUARD""".split()
PROGRAM = "usr/lib/uml/linux"
MODULES = ["SOFT_WATCHDOG"]  # a scenario puts it in and takes it out
LEFT_OUT = "DEBUG_KERNEL SOUND PPP SLIP ISO9660_FS IOSCHED_BFQ BINFMT_MISC SYSFS_DEPRECATED LEGACY_PTYS".split()


def kernel(log: Log, source: Path, folder: Path) -> Path:
    """What belongs over a machine's tree: [`PROGRAM`] and its modules; made once from the source that `source`, a Debian tree, has."""
    wanted = [f"CONFIG_{name}=y" for name in BUILT_IN] + [f"CONFIG_{name}=m" for name in MODULES] + [f"CONFIG_{name}=n" for name in LEFT_OUT]
    packed = next((source / "usr/src").glob("linux-source-*.tar.xz"))
    made = folder / f"uml-{hashlib.sha256(' '.join([packed.name, *wanted]).encode()).hexdigest()[:12]}"
    if made.exists():
        return made
    with log.nested("building user-mode Linux (once: some minutes)"), tempfile.TemporaryDirectory(dir=folder) as scratch:
        tree, fresh = Path(scratch) / "source", Path(scratch) / "made"
        (fresh / PROGRAM).parent.mkdir(parents=True)
        tree.mkdir()
        sh("tar", "-xf", str(packed), "--strip-components=1", "-C", str(tree))
        make = ["make", "-s", "-C", str(tree), "ARCH=um"]
        sh(*make, "defconfig")
        with (tree / ".config").open("a") as config:
            config.write("\n".join(["", *wanted, ""]))
        sh(*make, "olddefconfig")
        there = (tree / ".config").read_text().splitlines()
        if missing := [line for line in wanted if not line.endswith("=n") and line not in there]:
            raise MachineError(f"user-mode Linux of {packed.name} has no {', '.join(missing)}")
        sh(*make, f"-j{os.cpu_count()}")
        sh(*make, f"INSTALL_MOD_PATH={fresh}/usr", "modules_install")
        next(fresh.glob("usr/lib/modules/*/build")).unlink()  # a link to what is gone in a moment
        shutil.copy2(tree / "linux", fresh / PROGRAM)
        fresh.rename(made)
    return made


class Uml(Virtual):
    SYSTEM = "/dev/ubda"
    PORT = "/dev/ttyS0"
    AFTER = "Requires=dev-vdb.device dev-vdc.device\nAfter=dev-vdb.device dev-vdc.device\n"  # the disks have their names

    def __init__(self, name: str, number: int, tree: str, work: Path, log: Log, hosts: str) -> None:
        super().__init__(name, number, tree, work, log, hosts)
        self.environment: list[str] = []
        # Scenarios know the names that an emulator's devices have.
        self._write("etc/udev/rules.d/59-lab.rules", "".join(f'KERNEL=="ubd{disk}", SYMLINK+="vd{disk}"\n' for disk in "abc"))
        for vlan in NETWORKS:
            self._write(f"etc/systemd/network/{vlan}.link", f"[Match]\nOriginalName=vec{vlan}\n[Link]\nName=eth{vlan}\n")

    def _command(self, line: int) -> list[str]:
        # Every guest system call switches between two host processes, which is much cheaper on one processor.
        processors = sorted(os.sched_getaffinity(0))
        pin = ["taskset", "--cpu-list", str(processors[(self.number + hash(self.folder.parent)) % len(processors)])]
        command = [*pin, "env", *self.environment, str(self.root / PROGRAM), f"mem={MEMORY_MB}M", "seccomp=auto", "noreboot", "panic=1", f"uml_dir={self.folder}"]
        command += [f"ubd{number}={disk}" for number, disk in enumerate(self.disks)]
        command += ["root=/dev/ubda", "rw", "con=null", "con0=null,fd:1", "ssl=null", f"ssl0=fd:{line}"]
        for vlan in NETWORKS:
            command += [f"vec{vlan}:transport=tap,ifname={self._veth(vlan)},mac={MAC.format(vlan=vlan, number=self.number)},depth=64,gro=1"]
        return command + ["net.ifnames=0", "quiet", "systemd.show_status=no", "systemd.condition_needs_update=no"]


class StockUml(Uml):
    """A user-mode Linux machine with no unit masked, which can receive files while it runs."""

    MASKED: list[str] = []

    def __init__(self, name: str, number: int, tree: str, work: Path, log: Log, hosts: str) -> None:
        super().__init__(name, number, tree, work, log, hosts)
        self.exchange = self.folder / "exchange"
        self.exchange.mkdir()
        (self.root / "etc/systemd/system/getty.target.wants/getty@tty1.service").unlink(missing_ok=True)  # there is no terminal

    def _command(self, line: int) -> list[str]:
        return [*super()._command(line), f"hostfs={self.exchange}"]

    def copy_from_host(self, source: str, target: str) -> None:
        if not self.disks[0].exists():
            super().copy_from_host(source, target)
            return
        shutil.copy2(source, self.exchange / "file")
        directory = shlex.quote(str(Path(target).parent))
        self.succeed(f"mkdir -p {directory}; mount -m -r -t hostfs none /run/exchange; cp -p /run/exchange/file {shlex.quote(target)}; umount /run/exchange; sync")
