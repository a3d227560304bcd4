# Compares the native throughput of two volumes on the same nodes, one of which runs the engine and device server of release 0.4.0.
# As in bench-volume-host, fio uses the NBD sockets and the backings are files in memory.
# lab-release: 0.4.0
# lab-config: volume "new" { backing "/run/new.img"; frontend "socket"; }; volume "old" { backing "/run/old.img"; frontend "socket"; }; unit "user.service"; outage-budget "11s"
from functools import partial

import fio
import first
from comparison import compare
from nspawn import sh
from releases import commit_of
from volumes import create_copies, use_volume, wait_equal

RELEASE = "0.4.0"
RELEASED_PROGRAM = "/opt/hotspare-replicate"
VOLUMES = {"this build": "new", RELEASE: "old"}
MEGABYTES = 512


def measure(volume, options, figure="iops"):
    socket = f"/proc/{alpha.leader}/root/run/hotspare-replicate/{volume}.nbd"
    command = fio.command(f"--ioengine=nbd --uri='nbd+unix:///?socket={socket}' --size={MEGABYTES}M", options, 1)
    return fio.result(sh("timeout", "60", "sh", "-c", command), options, 0)[figure]


def resync_cost(volume):
    """Returns the 99th percentile of write latency during a full resync, in percent of its usual value."""
    options = fio.JOBS["4 KiB random write, depth 1"]
    idle = measure(volume, options, "p99")
    engine, image = f"hotspare-replicate@{volume}", f"/run/{volume}.img"
    beta.succeed(f"systemctl stop {engine}; rm {image}; truncate -s {MEGABYTES + 8}M {image}")
    beta.succeed(f"hotspare-replicate create {volume} --again; systemctl reset-failed; systemctl start {engine}")
    alpha.wait_until_succeeds(f"hotspare-replicate status {volume} --json | jq -e '.copies[0].resync'", timeout=60)
    busy = measure(volume, options, "p99")
    wait_equal(alpha, beta, volume=volume)
    return 100 * busy / idle


for node in (alpha, beta):
    node.copy_from_host(str(first.made(commit_of(RELEASE)) / "usr/bin/hotspare-replicate"), RELEASED_PROGRAM)
    for unit, action in (("hotspare-replicate", "run"), ("hotspare-volume", "serve")):
        drop_in = node.root / f"etc/systemd/system/{unit}@old.service.d/release.conf"
        drop_in.parent.mkdir(parents=True)
        drop_in.write_text(f"[Service]\nExecStart=\nExecStart={RELEASED_PROGRAM} {action} old\n")
start_all()

for volume in VOLUMES.values():
    for node in (alpha, beta):
        use_volume(node, "user", "[Service]\nExecStart=sleep infinity\n", volume)
        node.succeed(f"mount -o remount,size=3g /run; truncate -s {MEGABYTES + 8}M /run/{volume}.img")
    alpha.succeed(f"dd if=/dev/urandom of=/run/{volume}.img bs=1M count={MEGABYTES} conv=notrunc")
    create_copies(alpha, beta, volume)
alpha.wait_for_unit("cluster-up.service", timeout=60)
for volume in VOLUMES.values():
    wait_equal(alpha, beta, volume=volume)
for node in (alpha, beta):
    node.succeed(f"pgrep -fx '{RELEASED_PROGRAM} run old'")

for job, options in fio.JOBS.items():
    compare(f"{job} (IOPS)", {name: partial(measure, volume, options) for name, volume in VOLUMES.items()})
compare("99th percentile during a resync (%)", {name: partial(resync_cost, volume) for name, volume in VOLUMES.items()})
