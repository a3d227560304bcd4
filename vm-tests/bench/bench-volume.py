# A volume next to DRBD 8.4 (protocol C) on the same two virtual machines: the initial sync over 1 Gbit/s, fio, and pgbench on ext4.
# The volume is measured as an NBD device and as a ublk device. KERNEL=backports emulates Debian's kernel instead of user-mode Linux.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; frontend "nbd"; }; unit "user.service"; outage-budget "22s"; hold-down "1s"
import os
import re
import time
from functools import partial

import fio
from comparison import compare
from replicated_postgresql import PROGRAMS
from volumes import create_copies, use_volume, wait_equal

# Emulated machines are too slow for a disk that holds a database.
IS_EMULATED = bool(os.environ.get("KERNEL"))
MEGABYTES = 64 if IS_EMULATED else 384
VOLUME, PEER = "/dev/hotspare/data", "/dev/drbd0"
DRBD = """resource r0 {
    net { protocol C; max-buffers 8000; }
    disk { c-max-rate 4G; c-min-rate 4G; c-plan-ahead 0; resync-rate 4G; }
    device /dev/drbd0; disk /dev/vdc; meta-disk internal;
    on alpha { address 192.0.2.1:7788; }
    on beta { address 192.0.2.2:7788; }
}
"""


def iops(device: str, how: str) -> float:
    return fio.result(alpha.succeed(fio.command(f"--filename={device} --direct=1 --ioengine=libaio", how, 2)), how, 0)["iops"]


def sync_drbd() -> float:
    """Returns MiB/s, timed on the node so that the harness adds no delay."""
    is_done = "read -rd '' state < /proc/drbd || [[ $state = *Connected*UpToDate/UpToDate* ]]"
    script = f"began=$(date +%s%N); drbdsetup invalidate 0; until {is_done}; do sleep 0.1; done; echo $(($(date +%s%N) - began))"
    return MEGABYTES * 1e9 / int(beta.succeed(script, timeout=400).split()[-1])


def sync_volume() -> float:
    """Returns MiB/s, from the primary's messages at the start and the end of the resync."""
    beta.succeed("systemctl stop hotspare-replicate@data")
    alpha.wait_until_succeeds("hotspare-replicate status data --json | jq -e '.copies[0].counts == false'", timeout=60)
    beta.succeed(f"dd if=/dev/zero of=/dev/vdb bs=1M count={MEGABYTES - 1} oflag=direct; hotspare-replicate create data --again", timeout=300)
    beta.succeed("systemctl reset-failed; systemctl start hotspare-replicate@data")
    time.sleep(MEGABYTES / 120)  # polling would slow it down, and the link allows no more
    wait_equal(alpha, beta, ready=False, timeout=400)
    messages = alpha.succeed("journalctl -o short-unix -u hotspare-replicate@data")
    began, ended = (float(re.findall(rf"^([\d.]+) .*{text}", messages, re.MULTILINE)[-1]) for text in ("resyncing", "is up to date"))
    return MEGABYTES / (ended - began)


def postgres(device: str, command: str) -> str:
    directory = f"/mnt/{device.split('/')[-1]}"
    return alpha.succeed(f"cd {directory}; PGHOST={directory} PGDATA={directory}/db runuser -u postgres -- {PROGRAMS}/{command}", timeout=600)


def start_database(device: str) -> None:
    directory = f"/mnt/{device.split('/')[-1]}"
    alpha.succeed(f"mkfs.ext4 -qF -E nodiscard,lazy_itable_init=0,lazy_journal_init=0 {device}; mount -m {device} {directory}; chown postgres {directory}", timeout=300)
    postgres(device, "initdb --no-sync")
    postgres(device, f"pg_ctl start -l /dev/null -o \"-k {directory} -h ''\"")
    postgres(device, "pgbench -qi -s 2 postgres")
    postgres(device, "psql -c CHECKPOINT")


def pgbench(device: str) -> float:
    return float(re.search(r"tps = ([\d.]+)", postgres(device, "pgbench -c 4 -T 5 postgres"))[1])


def compare_devices(kind: str) -> None:
    assert kind in alpha.succeed(f"readlink -f {VOLUME}")
    devices = {f"volume ({kind})": VOLUME, "DRBD": PEER}
    for job, how in fio.JOBS.items():
        compare(f"{job} (IOPS)", {name: partial(iops, device, how) for name, device in devices.items()})
    if IS_EMULATED:
        return
    for device in devices.values():
        start_database(device)
    compare("pgbench on ext4 (transactions per second)", {name: partial(pgbench, device) for name, device in devices.items()})
    for device in devices.values():
        postgres(device, "pg_ctl stop -m immediate")
        alpha.succeed(f"umount {device}", timeout=300)


def use(kind: str) -> None:
    """The device is of another kind from now on: after the role has been elsewhere."""
    for node in (witness, alpha, beta):
        node.succeed(f"sed -i 's/frontend \"[a-z]*\"/frontend \"{kind}\"/' /etc/hotspare/cluster.kdl")
    for node in (alpha, beta):
        node.succeed("systemctl daemon-reload; hotspare apply")
    for node, other in ((alpha, beta), (beta, alpha)):
        wait_equal(node, other, timeout=300)
        node.succeed("hotspare switchover")
        other.wait_for_unit("cluster-up.service", timeout=180)
    wait_equal(alpha, beta, timeout=300)


alpha.data_mb = beta.data_mb = MEGABYTES
for node in (witness, alpha, beta):
    node.start()
for node in (alpha, beta):
    use_volume(node, "user", "[Service]\nExecStart=sleep infinity\n")
    node.copy_text("/etc/drbd.d/r0.res", DRBD)
    node.copy_text("/etc/drbd.d/global_common.conf", "global { usage-count no; }\n")
for disk in ("vdb", "vdc"):
    alpha.succeed(f"fio --name=fill --filename=/dev/{disk} --direct=1 --rw=write --bs=1M --offset=1M --size={MEGABYTES - 2}M", timeout=300)
for node in (alpha, beta):
    node.succeed("test -e /proc/drbd || modprobe drbd; drbdadm create-md --force r0; drbdadm up r0")
alpha.wait_until_succeeds("grep cs:Connected /proc/drbd")
alpha.succeed("drbdadm primary --force r0")
alpha.wait_until_succeeds("grep UpToDate/UpToDate /proc/drbd", timeout=400)
create_copies(alpha, beta)
alpha.wait_for_unit("cluster-up.service", timeout=180)
wait_equal(alpha, beta, timeout=400)

LINKS = "for link in eth1 eth2; do tc qdisc {}; done"
alpha.succeed(LINKS.format("add dev $link root tbf rate 1gbit burst 1m latency 20ms"))
compare("initial sync over 1 Gbit/s (MiB/s)", {"volume": sync_volume, "DRBD": sync_drbd})
alpha.succeed(LINKS.format("del dev $link root"))
compare_devices("nbd")
use("ublk")
compare_devices("ublk")
