# A volume next to one plain file, each on ext4 on a disk of its own. QEMU limits the disks like ordinary ones: DISK=cloud, low-iops or
# sd-card, and GIB=6. SLOWER=5 divides the standby's limits. DISK=host puts all three on the host's disk.
# lab-config: volume "data" { backing "/srv/disk/data.img"; frontend "socket"; }; unit "user.service"
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

KIND = os.environ.get("DISK", "cloud")
SIZE = int(os.environ.get("GIB", "6")) << 30
SLOWER = int(os.environ.get("SLOWER", "1"))
LIMITS = {"cloud": (125 << 20, 3000), "low-iops": (150 << 20, 150), "sd-card": (20 << 20, 300)}  # bytes and operations a second
IN_SYNC = "hotspare-replicate status data --json | jq -e '[.copies[] | select(.up_to_date and .in_sync)] | length == 1'"
FUSE_CONTROL = "/sys/fs/fuse/connections"
ROUNDS = int(os.environ.get("SAMPLES") or "3")
COMMIT = "--rw=write --bs=8k --iodepth=1 --fsync=1"
JOBS = {
    "commit: 8K write and flush": COMMIT,
    "4K random write, depth 1": "--rw=randwrite --bs=4k --iodepth=1",
    "4K random write, depth 128": "--rw=randwrite --bs=4k --iodepth=128",
    "1M write, depth 32": "--rw=write --bs=1m --iodepth=32",
    "4K random read, depth 32": "--rw=randread --bs=4k --iodepth=32",
    "commit beside a bulk write": f"{COMMIT} --name=bulk --offset={SIZE // 4} --size={SIZE * 3 // 4} --rw=write --bs=1m --iodepth=32",
}


def sh(command):
    return subprocess.check_output(command, shell=True, text=True).strip()


def run(target, job, limit="--runtime=5 --time_based"):
    command = f"fio --output-format=json --randrepeat=0 --size={SIZE} {target} {limit} --name=job {job}"
    done = subprocess.run(command, shell=True, text=True, timeout=400, stdout=subprocess.PIPE, check=True)
    first = json.loads(done.stdout[done.stdout.index("{") :])["jobs"][0]
    return first["read"]["iops"] + first["write"]["iops"]


def make_disk(path):
    """Makes a directory with a fully written data.img, so that no job pays for allocation."""
    path.mkdir()
    fill = f"dd if=/dev/zero of={path}/data.img bs=16M count={(SIZE >> 24) + 1} oflag=direct conv=fsync status=none"
    if KIND == "host":
        return sh(fill)
    sh(f"mke2fs -q -t ext4 -E lazy_itable_init=0 {path}.raw {(SIZE >> 30) * 11 // 10 + 1}G && mount -o loop {path}.raw {path} && {fill} && umount {path} && touch {path}.slow")
    rate, operations = (limit // (SLOWER if path.name == "beta" else 1) for limit in LIMITS[KIND])
    daemon = subprocess.Popen([
        "qemu-storage-daemon",
        "--object", f"throttle-group,id=limits,x-bps-total={rate},x-iops-total={operations}",
        "--blockdev", f"throttle,node-name=disk,throttle-group=limits,file.driver=file,file.filename={path}.raw,file.cache.no-flush=on",
        "--export", f"fuse,id=export,node-name=disk,writable=on,mountpoint={path}.slow",
    ])
    cleanup.callback(daemon.wait)
    cleanup.callback(daemon.terminate)
    while not os.path.getsize(f"{path}.slow"):
        assert daemon.poll() is None
        time.sleep(0.1)
    # QEMU 7.2 stores wrong data if a FUSE request arrives while it throttles a write.
    Path(f"{FUSE_CONTROL}/{os.minor(os.stat(f'{path}.slow').st_dev)}/max_background").write_text("1")
    loop = sh(f"losetup -f --show --direct-io=on {path}.slow")
    sh(f"mount {loop} {path}; losetup -d {loop}")
    cleanup.callback(sh, f"umount -l {path}")


def drops():
    return int(alpha.succeed("journalctl -o cat -u hotspare-replicate@data | grep -c 'out of sync' || true"))


def show_journals(kind, *_):
    """The nodes are off before the runner could show why the benchmark has failed."""
    for node in (alpha, beta) if kind else ():
        print(node.execute("journalctl -o short-precise -n 40 -u hotspare-replicate@data")[1], flush=True)


with ExitStack() as cleanup:
    disks = Path(tempfile.mkdtemp(dir="/var/tmp"))
    cleanup.callback(shutil.rmtree, disks, ignore_errors=True)
    if not os.path.ismount(FUSE_CONTROL):
        sh(f"mount -t fusectl none {FUSE_CONTROL}")
    for name in ("alpha", "beta", "plain"):
        make_disk(disks / name)
    plain = f"--ioengine=libaio --direct=1 --filename={disks}/plain/data.img"
    run(plain, "--rw=write --bs=1m --iodepth=32 --verify=crc32c --verify_state_save=0", "--size=64m")
    witness.start()
    for node in (alpha, beta):
        node.binds.append(f"{disks / node.name}:/srv/disk")
        node.start()
        cleanup.callback(node.crash)
    cleanup.push(show_journals)
    for node in (alpha, beta):
        node.succeed("printf '[Service]\\nExecStart=sleep infinity\\n' > /etc/systemd/system/user.service; systemctl daemon-reload; systemctl stop hotspare-replicate@data")
        node.succeed(f"hotspare-replicate create data {'--first' * (node is alpha)}; systemctl reset-failed; systemctl start hotspare-replicate@data")
    alpha.wait_for_unit("cluster-up.service", timeout=60)
    began = time.monotonic()
    alpha.wait_until_succeeds(IN_SYNC, timeout=900)
    print(f"RESULT {KIND}, first sync of zeros: {(SIZE >> 20) / (time.monotonic() - began):.0f} MiB/s", flush=True)
    volume = f"--ioengine=nbd --uri='nbd+unix:///?socket=/proc/{alpha.leader}/root/run/hotspare-replicate/data.nbd'"

    for name, job in JOBS.items():
        rounds = [(run(volume, job), run(plain, job.replace("--fsync", "--fdatasync"))) for _ in range(ROUNDS)]
        ratio = statistics.median(ours / theirs for ours, theirs in rounds)
        ours, theirs = (statistics.median(side) for side in zip(*rounds, strict=True))
        print(f"RESULT {KIND}, {name}: {ours:.0f} against {theirs:.0f} IOPS, {ratio:.2f}", flush=True)

    usual = run(volume, COMMIT)
    beta.succeed(f"systemd-run -u dump dd if=/dev/zero of=/srv/disk/dump bs=1M count={1000 // SLOWER} conv=fsync")
    beside = run(volume, COMMIT, "--runtime=10 --time_based")
    print(f"RESULT {KIND}, commits beside a dump on the standby: {beside / usual:.2f} of the usual rate", flush=True)
    beta.wait_until_fails("systemctl is-active dump", timeout=120)
    alpha.succeed("systemd-run hotspare-replicate verify data")
    print(f"RESULT {KIND}, commits during a verification: {run(volume, COMMIT) / usual:.2f} of the usual rate", flush=True)
    t.assertEqual(drops(), 0, "the standby was dropped")

    beta.succeed("systemctl stop hotspare-replicate@data")
    run(volume, "--rw=write --bs=1m --iodepth=32 --refill_buffers", "--runtime=10 --time_based")
    beta.succeed("systemctl start hotspare-replicate@data")
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep -c resyncing | grep -v '^1$'")
    during = run(volume, COMMIT)
    alpha.fail(IN_SYNC)
    print(f"RESULT {KIND}, commits during a resync: {during / usual:.2f} of the usual rate", flush=True)
