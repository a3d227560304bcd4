"""A volume and a DRBD 8.4 resource (protocol C) on the same two virtual machines, and the jobs that compare them."""

from __future__ import annotations

import os
import re
import time
from collections import Counter
from functools import partial

import fio
from comparison import compare
from machine import Machine
from databases.replicated_postgresql import PROGRAMS
from virtual import Virtual
from volumes import create_copies, use_volume, wait_equal

# Emulated machines are too slow for a disk that holds a database.
IS_EMULATED = bool(os.environ.get("KERNEL"))
MEGABYTES = 64 if IS_EMULATED else 384
VOLUME, DRBD = "/dev/hotspare/data", "/dev/drbd0"
RESOURCE = """resource r0 {
    net { protocol C; max-buffers 8000; }
    disk { c-max-rate 4G; c-min-rate 4G; c-plan-ahead 0; resync-rate 4G; }
    device /dev/drbd0; disk /dev/vdc; meta-disk internal;
    on alpha { address 192.0.2.1:7788; }
    on beta { address 192.0.2.2:7788; }
}
"""


def create_resource(primary: Virtual, secondary: Virtual) -> None:
    """Creates the DRBD resource without an initial sync, so both disks must have the same content."""
    for node in (primary, secondary):
        node.copy_text("/etc/drbd.d/r0.res", RESOURCE)
        node.copy_text("/etc/drbd.d/global_common.conf", "global { usage-count no; }\n")
        node.succeed("test -e /proc/drbd || modprobe drbd; drbdadm create-md --force r0; drbdadm up r0")
    primary.wait_until_succeeds("grep cs:Connected /proc/drbd")
    primary.succeed("drbdadm new-current-uuid --clear-bitmap r0/0")
    primary.wait_until_succeeds("grep UpToDate/UpToDate /proc/drbd")
    primary.succeed("drbdadm primary r0")


class DrbdPair:
    """The volume is on /dev/vdb and DRBD is on /dev/vdc. alpha is the primary of both."""

    def __init__(self, alpha: Virtual, beta: Virtual, witness: Machine) -> None:
        """Boots the machines with identical, fully allocated disks, so that the initial syncs have nothing to copy."""
        self.alpha = alpha
        self.beta = beta
        data = os.urandom(1 << 20)
        for node in (alpha, beta):
            node.data_mb = MEGABYTES
            for disk in node.disks[1:]:
                with disk.open("wb") as file:
                    file.seek(len(data))  # the first and the last MiB stay blank for signatures and metadata
                    file.writelines([data] * (MEGABYTES - 2))
        for machine in (witness, alpha, beta):
            machine.start()

    def create(self) -> None:
        """Creates both devices and waits until they are in sync."""
        alpha = self.alpha
        beta = self.beta
        for node in (alpha, beta):
            use_volume(node, "user", "[Service]\nExecStart=sleep infinity\n")
        create_copies(alpha, beta)
        create_resource(alpha, beta)
        alpha.wait_for_unit("cluster-up.service", timeout=180)
        wait_equal(alpha, beta, timeout=400)
        self.driver = alpha.succeed(f"readlink -f {VOLUME}").strip().removeprefix("/dev/").rstrip("0123456789").replace("ublkb", "ublk")
        self.devices = {f"volume ({self.driver})": VOLUME, "DRBD": DRBD}
        print(f"the volume's driver is {self.driver}", flush=True)

    def compare_fio(self, jobs: dict[str, str]) -> None:
        for job, options in jobs.items():
            compare(f"{job} (IOPS)", {name: partial(self._iops, device, options) for name, device in self.devices.items()})

    def compare_pgbench(self, variants: dict[str, str]) -> None:
        """Runs pgbench on ext4. `variants` maps each title to the server's options. This overwrites both devices."""
        if IS_EMULATED:
            return
        for device in self.devices.values():
            self._create_database(device)
        for number, (title, options) in enumerate(variants.items()):
            for device in self.devices.values():
                directory = _mount_point(device)
                self._postgres(device, f"pg_ctl {'restart' if number else 'start'} -l /dev/null -o \"-k {directory} -h '' {options}\"")
                if number == 0:
                    self._postgres(device, "pgbench -qi -s 2 postgres")
                    self._postgres(device, "psql -c CHECKPOINT")
            compare(f"{title} (transactions per second)", {name: partial(self._pgbench, device) for name, device in self.devices.items()})
            for name, device in self.devices.items():
                print(f"  {name}: {self._profile(device)}", flush=True)

    def _profile(self, device: str) -> str:
        """Describes how the primary's only processor spends a pgbench transaction."""
        before, began = self._processor_times(), time.monotonic()
        rate = self._pgbench(device)
        elapsed = time.monotonic() - began
        spent = self._processor_times() - before
        return ", ".join(f"{name} {ticks / elapsed / rate * 1e4:.0f} us" for name, ticks in spent.most_common(7))

    def _processor_times(self) -> Counter[str]:
        """Returns the ticks of 10 ms that the primary has been idle, and that each program and its ended children have run."""
        idle, *processes = self.alpha.succeed("head -1 /proc/stat; cat /proc/[0-9]*/stat 2>/dev/null || true").splitlines()
        ticks = Counter({"idle": sum(map(int, idle.split()[4:6]))})
        for line in processes:
            name, fields = line[line.index("(") + 1 : line.rindex(")")], line[line.rindex(")") :].split()
            ticks[name.split("/")[0]] += sum(map(int, fields[12:16]))
        return ticks

    def _iops(self, device: str, options: str) -> float:
        output = self.alpha.succeed(fio.command(f"--filename={device} --direct=1 --ioengine=libaio", options, 2))
        return fio.result(output, options, 0)["iops"]

    def _postgres(self, device: str, command: str) -> str:
        directory = _mount_point(device)
        return self.alpha.succeed(f"cd {directory}; PGHOST={directory} PGDATA={directory}/db runuser -u postgres -- {PROGRAMS}/{command}", timeout=600)

    def _create_database(self, device: str) -> None:
        directory = _mount_point(device)
        self.alpha.succeed(f"mkfs.ext4 -qF -E nodiscard,lazy_itable_init=0,lazy_journal_init=0 {device}", timeout=300)
        self.alpha.succeed(f"mount -m {device} {directory}; chown postgres {directory}")
        self._postgres(device, "initdb --no-sync")

    def _pgbench(self, device: str) -> float:
        return float(re.findall(r"tps = ([\d.]+)", self._postgres(device, "pgbench -c 4 -T 5 postgres"))[0])


def _mount_point(device: str) -> str:
    return f"/mnt/{device.split('/')[-1]}"
