# pgbench on a volume and on DRBD 8.4, on disks with the limits of a cloud provider and a flush of 1 ms. Only the database that writes
# its log with FUA gets the same guarantee from both; see bench-volume-latency.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; }; unit "user.service"; outage-budget "22s"
import fio
from drbd_pair import IS_EMULATED, DrbdPair
from machines.latency import flush_time, slow_down_flushes

BYTES, OPERATIONS = 125 << 20, 3000
DATABASES = {
    "pgbench on ext4, log written with FUA": "-c wal_sync_method=open_datasync -c debug_io_direct=wal",
    "pgbench on ext4, default settings, whose flushes DRBD completes locally": "",
}

t.assertFalse(IS_EMULATED, "the limits need user-mode Linux; unset KERNEL")
for node in (alpha, beta):
    slow_down_flushes(node, 0.9, (BYTES, OPERATIONS))
pair = DrbdPair(alpha, beta, witness)
for node in (alpha, beta):
    node.wait_for_unit("multi-user.target", timeout=180)

read = "--rw=randread --bs=4k --iodepth=32"
plain = fio.result(alpha.succeed(fio.command("--filename=/dev/vdc --direct=1 --ioengine=libaio", read)), read, 0)["iops"]
flush = flush_time(alpha, "/dev/vdc")
print(f"the plain disk: {plain:.0f} IOPS, {flush:.2f} ms for a flush", flush=True)
t.assertAlmostEqual(plain, OPERATIONS, delta=OPERATIONS / 10)
t.assertAlmostEqual(flush, 1, delta=0.3)

pair.create()
pair.compare_pgbench(DATABASES)
