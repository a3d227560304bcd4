# A volume with the default frontend next to DRBD 8.4 (protocol C), over links with a round trip of 0.2 ms and on disks that take
# 1 ms to flush. The host adds both delays (driver/machines/latency.py). The benchmark measures them in the machines, and fails if one is
# off by more than 30 %.
#
# DRBD 8.4 does not wait for the peer to complete a flush, but it does wait for a write with FUA. Only the jobs with FUA therefore
# give the same guarantee on both devices. PostgreSQL uses FUA when it writes its log with O_DIRECT and O_DSYNC.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; }; unit "user.service"; outage-budget "22s"
from drbd_pair import IS_EMULATED, DrbdPair
from machines.latency import flush_time, round_trip, slow_down_flushes, slow_links

ROUND_TRIP, FLUSH, TOLERANCE = 0.2, 1.0, 0.3
LAB_FLUSH = 0.1  # what the lab itself adds to a flush, in ms
ADDRESSES = ("192.0.2.2", "198.51.100.2")
WRITE = "--rw=randwrite --bs=4k"
JOBS = {
    "4 KiB random write with FUA, depth 1": f"{WRITE} --iodepth=1 --sync=dsync",
    "4 KiB random write with FUA, depth 8": f"{WRITE} --iodepth=8 --sync=dsync",
    "4 KiB random write and a flush, which DRBD completes locally": f"{WRITE} --iodepth=1 --fsync=1",
}
DATABASES = {
    "pgbench on ext4, log written with FUA": "-c wal_sync_method=open_datasync -c debug_io_direct=wal",
    "pgbench on ext4, default settings, whose flushes DRBD completes locally": "",
}


def check(what, measured, wanted):
    print(f"{what}: {measured:.3f} ms", flush=True)
    t.assertAlmostEqual(measured, wanted, delta=wanted * TOLERANCE, msg=what)


def check_links(when):
    for address in ADDRESSES:
        check(f"round trip to {address} {when} the jobs", round_trip(alpha, address), ROUND_TRIP)


t.assertFalse(IS_EMULATED, "the delays need user-mode Linux; unset KERNEL")
for node in (alpha, beta):
    slow_down_flushes(node, FLUSH - LAB_FLUSH)
pair = DrbdPair(alpha, beta, witness)
for node in (alpha, beta):
    node.wait_for_unit("multi-user.target", timeout=180)
    node.succeed("systemctl stop hotspare-replicate@data")
for node in (alpha, beta):
    for owner, disk in (("the volume", "/dev/vdb"), ("DRBD", "/dev/vdc")):
        check(f"flush of the disk of {owner} on {node.name}", flush_time(node, disk), FLUSH)
pair.create()
with slow_links(alpha, beta, ADDRESSES[0], ROUND_TRIP):
    check_links("before")
    pair.compare_fio(JOBS)
    check_links("between")
    pair.compare_pgbench(DATABASES)
