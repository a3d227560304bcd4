# A pair with a quorum disk is upgraded from the latest release. Each version takes over with the register that the other has written to the disk.
# lab-machines: alpha beta witness
# lab-packages: openssh-server openssh-client
# lab-release: 0.7.0
# lab-slow: yes
from iscsi import DISK, EXPORT, LOGIN, initiator
from manual_pair import epoch, wait_for_status
from packages import logins
from shared_disk import SLOW, UNIT
from fixtures.upgrade import RollingUpgrade

HAS_ADDRESS = "ip -o address show dev eth1 | grep -F 192.0.2.100/"
nodes = (alpha, beta)
cluster = RollingUpgrade("0.7.0", *nodes)


def expect_protected(primary, expected_epoch):
    for node in nodes:
        wait_for_status(node, f"^OK .*runs on {primary.name}.*can take over", SLOW)
    t.assertEqual(epoch(primary), expected_epoch)


# The third machine is only the iSCSI target.
for machine in (*nodes, witness):
    (machine.root / "etc/hotspare/cluster.kdl").unlink()
    for link in (machine.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*"):
        link.unlink()
for node in nodes:
    for path, text in {"etc/systemd/system/disk.service": UNIT.format(login=LOGIN, disk=DISK), **initiator(node.name)}.items():
        (node.root / path).write_text(text)
witness.succeed(EXPORT)
for node in nodes:
    node.succeed("systemctl start disk.service ssh.service", timeout=SLOW)
logins(*nodes)

with subtest("the release formats the disk and stores a lease term"):
    alpha.succeed(f"hotspare setup alpha beta --address 192.0.2.100/24 --outage-budget 10s --quorum-disk {DISK}", timeout=600)
    expect_protected(alpha, 1)

with subtest("the standby is upgraded"):
    cluster.upgrade(beta)
    expect_protected(alpha, 1)

for primary, standby, next_epoch in ((alpha, beta, 2), (beta, alpha, 3)):
    with subtest(f"{standby.name} takes over from the other version"):
        primary.block()
        standby.wait_until_succeeds(HAS_ADDRESS, timeout=SLOW)
        primary.fail(HAS_ADDRESS)
        primary.unblock()
        expect_protected(standby, next_epoch)

with subtest("the primary is upgraded without a failover"):
    cluster.upgrade(alpha)
    expect_protected(alpha, 3)
