# A disk of a SAN with two ways to it, of which one is dead when the role starts: the node takes the disk over the other one. The way that comes
# back gets the key as well, and what is written goes over it when the first one dies.
# lab-machines: alpha beta witness
# lab-config: shared "/dev/mapper/san" { mount "/srv/files" type="ext4"; }; unit "log.service"; hold-down "1s"
# lab-unhealthy: an interface of beta is down
from iscsi import EXPORT, initiator
from shared_disk import SLOW, SharedDisk

WWID = "36001405a1b2c3d4e5f6a7b8c9d0a1b2c"
DISK = "/dev/mapper/san"
# What docs/fencing.md says, a name, and what this kernel has.
CONF = f"defaults {{\n    reservation_key file\n    find_multipaths no\n    polling_interval 1\n    max_polling_interval 1\n    path_selector \"round-robin 0\"\n}}\nmultipaths {{\n    multipath {{\n        wwid {WWID}\n        alias san\n    }}\n}}\n"
LOGIN = "systemctl start iscsid multipathd && for ip in 192.0.2.4 198.51.100.4; do iscsiadm -m discovery -t st -p $$ip; done && { iscsiadm -m node --login || iscsiadm -m session; }"

shared = SharedDisk(alpha, beta, DISK, LOGIN, f"sg_persist -n -k {DISK} | grep -c '^ *0x'", subtest)
shared.prepare({node.name: {**initiator(node.name), "etc/multipath.conf": CONF} for node in (alpha, beta)})
for node in (alpha, beta):
    (node.root / "etc/systemd/system/multipathd.service").unlink()  # the lab's machines have it masked
witness.start()
witness.succeed("mke2fs -q -t ext4 /dev/vdb", EXPORT)


def paths(node, state: str) -> int:
    return int(node.succeed(f"multipathd show paths | grep -c ' sd.* {state} ' || true"))


with subtest("both ways work: each has the key, and nobody else writes"):
    alpha.start()
    beta.start()
    shared.leads(alpha, 0, "none")
    t.assertEqual((paths(alpha, "active"), paths(alpha, "failed")), (2, 0))
    beta.succeed("systemctl enable --now hotspare-leased")
    beta.wait_for_unit("disk.service", timeout=SLOW)
    shared.is_refused(beta)
    shared.stands_by(beta, alpha)
    assert "does not support persistent reservations" in beta.fail("hotspare-fence free /dev/vdc 2>&1")  # a disk of its own

with subtest("one way of the standby is dead when the primary loses its power: it takes the disk over the other one"):
    beta.succeed("ip link set eth2 down")
    beta.wait_until_succeeds("multipathd show paths | grep ' sd.* failed '", timeout=SLOW)
    before = shared.writes(alpha)
    alpha.crash()
    shared.leads(beta, before, "alpha")
    beta.succeed("journalctl -b -o cat -u cluster-disk-1 | grep 'failed path sd'")

with subtest("the dead way comes back and gets the key: all goes on when the other one dies"):
    beta.succeed("ip link set eth2 up")
    beta.wait_until_fails("multipathd show paths | grep ' sd.* failed '", timeout=SLOW)
    beta.succeed("ip link set eth1 down")
    beta.wait_until_succeeds("multipathd show paths | grep ' sd.* failed '", timeout=SLOW)
    shared.writes(beta)
