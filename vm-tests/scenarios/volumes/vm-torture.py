# Writes, discards and flushes of all sizes on real block devices, readers of the same disks beside them through the page cache, power cuts and
# disks that go back to an older image: make torture-disk MINUTES=60 SEED=7, FAULT=restored for those of one kind. After each fault every write
# that was answered is read back from the volume, and from the disk below each copy.
# alpha's replica has internal metadata. beta's has external metadata, in a file system on its second disk.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; backing "/dev/vdb" node="beta" metadata="/var/lib/metadata/data"; }; unit "blocks.service"; hold-down "1s"; moves-per-hour 0; outage-budget "6s"
import os
import random
import time

from database import SLOW, leads, wait_equal, who_leads
from nspawn import sh
from volumes import create_copies, use_volume

MINUTES, SEED = float(os.environ.get("MINUTES") or 3), int(os.environ.get("SEED") or 1)
BLOCKS = "[Service]\nType=notify\nExecStart=/usr/bin/lab-blocks serve /dev/hotspare/data 7000\nRestart=on-failure\nRestartSec=100ms\n"
LOOK = "[Service]\nExecStart=sh -c 'while :; do blkid -p /dev/vdb; dd if=/dev/vdb of=/dev/null bs=64k status=none; sleep 0.1; done'\n"
VOLUME, KNOWN = "192.0.2.100:7000", "/var/lib/known"
rng = random.Random(SEED)
images: dict[str, list] = {"alpha": [], "beta": []}  # of their disks, each with its time
NOTED = 40  # seconds on an emulated machine, until the voters know that the copies are newer than an image
did: dict[str, int] = {}
totals = [0] * 5


def keep_image(node) -> None:
    """As a snapshot has it, of one instant, or as somebody copies a disk that is in use."""
    path = node.folder / f"image-{len(images[node.name])}"
    if instant := rng.random() < 0.5:
        node.freeze()
    sh("cp", "--sparse=always", str(node.disks[1]), str(path))
    if node is beta:
        node.freeze()  # a file system that is copied while in use may be damaged
        sh("cp", "--sparse=always", str(node.disks[2]), f"{path}.metadata")
    node.thaw()
    images[node.name].append((time.monotonic(), path))


def restore(node, age: float = 0, data: bool = True, metadata: bool = True) -> None:
    old = [path for made, path in images[node.name] if time.monotonic() - made >= age]
    if old:
        path = rng.choice(old)
        if data:
            sh("cp", "--sparse=always", str(path), str(node.disks[1]))
        if metadata and node is beta:
            sh("cp", "--sparse=always", f"{path}.metadata", str(node.disks[2]))


def cut(*nodes) -> None:
    for node in nodes:
        node.freeze()  # all at once
    for node in nodes:
        node.crash()


def start(*nodes) -> None:
    for node in rng.sample(nodes, len(nodes)):
        node.start()
        if rng.random() < 0.3:
            node.wait_booted()


def again(node) -> None:
    """Its power goes once more on its way back."""
    node.start()
    if rng.random() < 0.5:
        node.wait_for_unit("hotspare-replicate@data.service", timeout=SLOW)
    cut(node)


# Each fault gets who leads and who does not. Both copies count, and are equal but for what is under way.
def one_without_power(*nodes) -> None:
    node = rng.choice(nodes)
    cut(node)
    if rng.random() < 0.4:
        again(node)
    start(node)


def both_without_power(*nodes) -> None:
    cut(*nodes)
    start(*nodes)


def one_restored(*nodes) -> None:
    node = rng.choice(nodes)
    cut(node)
    restore(node)
    start(node)


def one_restored_with_both_off(*nodes) -> None:
    cut(*nodes)
    restore(rng.choice(nodes), NOTED)
    start(*nodes)


def external_metadata_restored(*_) -> None:
    cut(beta)
    restore(beta, data=False)
    start(beta)


def disk_restored_without_external_metadata(*_) -> None:
    """Follows a clean shutdown. After a crash, detection needs blocks that this load rewrites too often (docs/internals/detection.md)."""
    beta.shutdown()
    restore(beta, metadata=False)
    start(beta)


def engine_killed(*nodes) -> None:
    rng.choice(nodes).succeed("systemctl kill -s KILL hotspare-replicate@data")


def cut_off(*nodes) -> None:
    node = rng.choice(nodes)
    node.block()
    time.sleep(rng.uniform(1, 15))
    node.unblock()


def handed_over(leader, _) -> None:
    leader.execute("hotspare switchover", timeout=SLOW)


def load() -> None:
    ask = f"lab-blocks ask {VOLUME} {KNOWN} {rng.randrange(1 << 30)}"
    client.succeed(f"systemd-run -q --unit=load -p Type=notify -p TimeoutStopSec=330 {ask}", timeout=SLOW)


def everything_is_there(leader, other) -> None:
    client.succeed("systemctl stop load; systemctl show -P Result load | grep -x success || ! journalctl -o cat -u load | tail -n 3", timeout=400)
    said = client.succeed("journalctl -o cat -u load | grep 'without an answer' | tail -n 1")
    totals[:] = [all + int(word) for all, word in zip(totals, filter(str.isdigit, said.split()), strict=True)]
    wait_equal(leader, other)
    client.succeed(f"lab-blocks check {VOLUME} {KNOWN}", timeout=SLOW)
    for node in (leader, other):
        node.succeed("systemd-run -q --unit=copy -p Type=notify lab-blocks serve /dev/vdb 7001")
        client.succeed(f"lab-blocks check {node.name}:7001 {KNOWN}", timeout=SLOW)
        node.succeed("systemctl stop copy")


for node in (alpha, beta):
    node.data_mb = 48
sh("mke2fs", "-q", "-t", "ext4", str(beta.disks[2]), "16M")
with (beta.root / "etc/fstab").open("a") as fstab:
    fstab.write("/dev/vdc /var/lib/metadata ext4 rw 0 2\n")
# External metadata is bound to a serial number, which the test machines' disks lack.
(beta.root / "etc/udev/rules.d/59-serial.rules").write_text('KERNEL=="ubdb|vdb", ENV{ID_SERIAL}="torture"\n')
for node in (witness, client, alpha, beta):
    node.start()
for node in (alpha, beta):
    use_volume(node, "blocks", BLOCKS)
    node.copy_text("/etc/systemd/system/look.service", LOOK + "[Install]\nWantedBy=multi-user.target\n")
    node.succeed("systemctl enable --now look")
create_copies(alpha, beta)
beta.succeed("grep -a ID_SERIAL=torture /var/lib/metadata/data")
leads(alpha)
wait_equal(alpha, beta)
leader, other = alpha, beta
load()
for node in (alpha, beta):
    keep_image(node)
FAULTS = [one_without_power, one_without_power, both_without_power, one_restored, one_restored_with_both_off, engine_killed, cut_off, handed_over]
FAULTS += [external_metadata_restored, disk_restored_without_external_metadata]
FAULTS = [fault for fault in FAULTS if os.environ.get("FAULT", "") in fault.__name__]
began = time.monotonic()
while time.monotonic() - began < MINUTES * 60:
    fault = rng.choice(FAULTS)
    time.sleep(rng.uniform(0.5, 4))
    if len(images["alpha"]) < 12 and rng.random() < 0.5:
        keep_image(alpha)
        keep_image(beta)
        time.sleep(rng.uniform(0, 2))
    wait_equal(leader, other)
    with subtest(f"{sum(did.values()) + 1}: {fault.__name__.replace('_', ' ')}, {leader.name} leads"):
        fault(leader, other)
        client.wait_until_succeeds("nc -z -w 2 192.0.2.100 7000", timeout=SLOW)
        leader, other = who_leads(alpha, beta)
        leads(leader)
        wait_equal(leader, other)
        time.sleep(rng.uniform(0, 2))
        everything_is_there(leader, other)
        load()
    did[fault.__name__] = did.get(fault.__name__, 0) + 1
client.succeed("systemctl stop load", timeout=400)
log.info(leader.succeed("hotspare-replicate verify data").strip())
faults = ", ".join(f"{many} {name.replace('_', ' ')}" for name, many in did.items())
log.info(f"{(time.monotonic() - began) / 60:.1f} minutes from seed {SEED}: {faults}")
log.info(f"{totals[0]} writes, {totals[1]} discards, {totals[2]} flushes, {totals[3]} reads answered; {totals[4]} without an answer; none lost")
