# A volume has the sectors of the disk on which it began, on every node: a partition table that was made on a disk with sectors of 4096 bytes
# is read where the copy has ones of 512, and single sectors of 512 bytes are written where it has ones of 4096.
# lab-machines: alpha beta
# lab-config: volume "large" { backing "/dev/copy/large" metadata="/var/lib/hotspare-replicate/large.metadata"; }; volume "small" { backing "/dev/copy/small"; frontend "ublk"; }; volume "told" { backing "/dev/copy/told"; frontend "ublk"; }; volume "auto" { backing "/dev/copy/auto"; }; volume "native" { backing "/dev/copy/native"; frontend "ublk"; }; unit "user.service"; hold-down "1s"
from volumes import use_volume, wait_equal

SLOW = 180
USER = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n"
# Sectors of the disk on alpha and on beta, how it is made, and the logical and physical ones that its users see.
VOLUMES = {
    "large": (4096, 512, "--first", [4096, 4096]),
    "small": (512, 4096, "--first", [512, 512]),
    "told": (4096, 4096, "--first --sector-size 512", [512, 4096]),
    "auto": (4096, 512, "--first --sector-size 512", [512, 4096]),
    "native": (4096, 512, "--first", [4096, 4096]),
}
LOAD = "--name=load --offset=2M --size=1M --direct=1 --ioengine=libaio --iodepth=32 --rw=randwrite --verify=crc32c --verify_fatal=1"
ENGINES = " ".join(f"hotspare-replicate@{volume}" for volume in VOLUMES)


def looks_as_it_began(node, other) -> None:
    node.wait_for_unit("cluster-up.service", timeout=SLOW)
    for volume, (*_, sectors) in VOLUMES.items():
        device = f"/dev/hotspare/{volume}"
        t.assertEqual([int(word) for word in node.succeed(f"blockdev --getss --getpbsz {device}").split()], sectors, volume)
        wait_equal(node, other, volume=volume, timeout=SLOW)
        node.succeed(f"fio {LOAD} --filename={device} --bs={sectors[0]}; hotspare-replicate verify {volume}", timeout=SLOW)
    t.assertIn("/dev/nbd", node.succeed("readlink -f /dev/hotspare/large"))
    t.assertIn("/dev/ublkb" if HAS_UBLK else "/dev/nbd", node.succeed("readlink -f /dev/hotspare/auto"))
    node.succeed("sfdisk --dump /dev/hotspare/large | grep 'name=\"mine\"'")


for node in (witness, alpha, beta):
    node.start()
HAS_UBLK = [int(part) for part in alpha.succeed("uname -r | grep -oE '^[0-9]+[.][0-9]+'").split(".")] >= [6, 16]
if not HAS_UBLK:
    VOLUMES["auto"] = (*VOLUMES["auto"][:3], [512, 512])
for side, node in enumerate((alpha, beta)):
    use_volume(node, "user", USER, "*")
    node.succeed("mkdir -p /dev/copy; mkfs.ext4 -q /dev/vdb; mount /dev/vdb /mnt")
    for volume, made in VOLUMES.items():
        node.succeed(f"truncate -s 16M /mnt/{volume}; ln -s $(losetup --find --show --sector-size {made[side]} /mnt/{volume}) /dev/copy/{volume}")
    # A file of metadata is for a disk with a UUID.
    node.succeed('dmsetup create large --uuid large --table "0 32768 linear $(readlink /dev/copy/large) 0"; ln -sf /dev/mapper/large /dev/copy/large')
alpha.succeed("echo 'size=8M, name=mine' | sfdisk -q --no-reread --no-tell-kernel --label gpt /dev/copy/large")
for volume, (_, _, first, _) in VOLUMES.items():
    alpha.succeed(f"hotspare-replicate create {volume} {first}", timeout=SLOW)
    beta.succeed(f"hotspare-replicate create {volume}", timeout=SLOW)
for node in (alpha, beta):
    node.succeed(f"systemctl reset-failed; systemctl start {ENGINES}", timeout=SLOW)

with subtest("where the data began"):
    looks_as_it_began(alpha, beta)

with subtest("on the node with other disks"):
    alpha.succeed("hotspare switchover", timeout=SLOW)
    looks_as_it_began(beta, alpha)

with subtest("a copy that is made anew learns them from that one"):
    alpha.succeed("systemctl stop hotspare-replicate@told; hotspare-replicate create told --again; systemctl start hotspare-replicate@told", timeout=SLOW)
    alpha.wait_until_succeeds("hotspare-replicate status told --json | jq -e .consistent", timeout=SLOW)
    wait_equal(beta, alpha, volume="told", timeout=SLOW)
    beta.succeed("hotspare switchover", timeout=SLOW)
    looks_as_it_began(alpha, beta)
