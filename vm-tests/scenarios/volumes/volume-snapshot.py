# A disk is restored, and the file with its metadata is not; and the other way round. The copy notices that the two are does not match its metadata, is
# compared as a whole, and does not lead before.
# lab-config: volume "data" { backing "/var/lib/data.img" metadata="/var/lib/hotspare-replicate/data.metadata"; frontend "socket"; }; unit "writer.service"; hold-down "2s"
from volumes import acknowledged, make_copies, nothing_is_lost, wait_equal, wait_writes

IMAGE, METADATA = "/var/lib/data.img", "/var/lib/hotspare-replicate/data.metadata"
OTHER = "journalctl -o cat -u hotspare-replicate@data | grep 'does not match its metadata'"


def returns(node, path: str, leader) -> None:
    """What `node`, a standby, has there becomes what it was, after some more was written."""
    node.succeed(f"systemctl stop hotspare-replicate@data; cp --sparse=always {path} /var/lib/backup; systemctl start hotspare-replicate@data")
    wait_equal(leader, node)
    wait_writes(leader)
    node.fail(OTHER)
    node.succeed(f"systemctl stop hotspare-replicate@data; cp --sparse=always /var/lib/backup {path}; systemctl start hotspare-replicate@data")


make_copies(alpha, beta)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)

with subtest("the standby's disk is restored: all of it is compared, and then it can lead"):
    returns(beta, IMAGE, alpha)
    beta.wait_until_succeeds(OTHER)
    wait_equal(alpha, beta)
    alpha.succeed("hotspare-replicate verify data")
    alpha.succeed("hotspare switchover")
    beta.wait_for_unit("cluster-up.service")
    nothing_is_lost(beta, acknowledged(alpha))
    wait_equal(beta, alpha)

with subtest("only its metadata is restored: the same"):
    returns(alpha, METADATA, beta)
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep -e 'does not match its metadata' -e 'was rolled back'")
    wait_equal(beta, alpha)
    beta.succeed("hotspare-replicate verify data")

with subtest("the leader's disk is restored while both copies are off: alone it does not lead, and the other one has everything"):
    before = wait_writes(beta)
    alpha.succeed("systemctl stop cluster-standby.target")
    beta.succeed("systemctl stop cluster-primary.target cluster-standby.target")
    for node in (alpha, beta):
        node.succeed("systemctl stop hotspare-replicate@data")
    beta.succeed(f"cp --sparse=always /var/lib/backup {IMAGE}")
    beta.succeed("systemctl start hotspare-replicate@data cluster-standby.target")
    beta.wait_until_succeeds("hotspare-replicate status data | grep 'was rolled back'")
    beta.fail("systemctl is-active writer.service")
    alpha.succeed("systemctl start hotspare-replicate@data cluster-standby.target")
    alpha.wait_for_unit("cluster-up.service", timeout=90)
    nothing_is_lost(alpha, max(before, acknowledged(beta)))
    wait_equal(alpha, beta)
    wait_writes(alpha)
