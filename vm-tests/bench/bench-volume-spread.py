# Random writes across 200 GiB, on a volume and on DRBD 8.4, with the limits of a cloud disk. Each round starts without write intents.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/var/lib/backing"; }; unit "user.service"; outage-budget "22s"
from functools import partial

import fio
from comparison import compare
from drbd_pair import DRBD, IS_EMULATED, VOLUME, create_resource
from machines.latency import slow_down_flushes
from volumes import create_copies, use_volume, wait_equal

MEGABYTES, TAIL = 200 << 10, 16
SECONDS = 15


def iops(device, depth):
    alpha.wait_until_succeeds("hotspare-replicate status data --json | jq -e '.dirty_bytes == 0'", timeout=300)
    options = f"--rw=randwrite --bs=4k --iodepth={depth} --norandommap --randrepeat=0"
    output = alpha.succeed(fio.command(f"--filename={device} --direct=1 --ioengine=libaio", options, SECONDS))
    return fio.result(output, options, 0)["iops"]


t.assertFalse(IS_EMULATED, "the limits need user-mode Linux; unset KERNEL")
witness.start()
for node in (alpha, beta):
    node.data_mb = MEGABYTES
    slow_down_flushes(node, 0.9, (125 << 20, 3000))
    node.start()

# The first sync would read the disks for half an hour. It skips the holes of a file, so the replicas start in one.
for node in (alpha, beta):
    use_volume(node, "user", "[Service]\nExecStart=sleep infinity\n")
    node.succeed(f"truncate -s {MEGABYTES}M /var/lib/backing")
create_copies(alpha, beta)
wait_equal(alpha, beta, timeout=180)
for node in (beta, alpha):
    node.succeed("systemctl stop cluster-standby.target cluster-primary.target hotspare-replicate@data", timeout=120)
for node in (alpha, beta):
    node.succeed(f"dd if=/var/lib/backing of=/dev/vdb bs=1M skip={MEGABYTES - TAIL} seek={MEGABYTES - TAIL} conv=fsync status=none")
    node.succeed("ln -sf /dev/vdb /var/lib/backing; systemctl daemon-reload; systemctl start --no-block hotspare-replicate@data cluster-standby.target")
    if node is alpha:
        alpha.wait_for_unit("cluster-up.service", timeout=180)
wait_equal(alpha, beta, timeout=180)
create_resource(alpha, beta)

for depth in (1, 32):
    devices = {"volume": VOLUME, "DRBD": DRBD}
    compare(f"4 KiB random write across 200 GiB, depth {depth} (IOPS)", {name: partial(iops, device, depth) for name, device in devices.items()})
wait_equal(alpha, beta, timeout=1)
