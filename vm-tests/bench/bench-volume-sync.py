# The initial sync of a full volume over 1 Gbit/s, next to that of DRBD 8.4 on the same two virtual machines.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; }; unit "user.service"; outage-budget "22s"
import re
import time

from comparison import compare
from drbd_pair import MEGABYTES, DrbdPair
from volumes import wait_equal


def sync_drbd() -> float:
    """Returns MiB/s, timed on the node so that the harness adds no delay."""
    is_done = "read -rd '' state < /proc/drbd || [[ $state = *Connected*UpToDate/UpToDate* ]]"
    script = f"began=$(date +%s%N); drbdsetup invalidate 0; until {is_done}; do sleep 0.1; done; echo $(($(date +%s%N) - began))"
    return MEGABYTES * 1e9 / int(beta.succeed(script, timeout=400).split()[-1])


def sync_volume() -> float:
    """Returns MiB/s, from the primary's messages at the start and the end of the resync."""
    beta.succeed("systemctl stop hotspare-replicate@data")
    alpha.wait_until_succeeds("hotspare-replicate status data --json | jq -e '.copies[0].in_sync == false'", timeout=60)
    beta.succeed(f"dd if=/dev/zero of=/dev/vdb bs=1M count={MEGABYTES - 1} oflag=direct; hotspare-replicate create data --again", timeout=300)
    beta.succeed("systemctl reset-failed; systemctl start hotspare-replicate@data")
    time.sleep(MEGABYTES / 120)  # polling would slow it down, and the link allows no more
    wait_equal(alpha, beta, ready=False, timeout=400)
    messages = alpha.succeed("journalctl -o short-unix -u hotspare-replicate@data")
    began, ended = (float(re.findall(rf"^([\d.]+) .*{text}", messages, re.MULTILINE)[-1]) for text in ("resyncing", "is up to date"))
    return MEGABYTES / (ended - began)


DrbdPair(alpha, beta, witness).create()
alpha.succeed("for link in eth1 eth2; do tc qdisc add dev $link root tbf rate 1gbit burst 1m latency 20ms; done")
compare("initial sync over 1 Gbit/s (MiB/s)", {"volume": sync_volume, "DRBD": sync_drbd})
