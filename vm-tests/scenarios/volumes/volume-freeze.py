# Writes wait for a frozen file system if no other node can or may take over. Otherwise the group fails over.
# lab-config: volume "data" { backing "/var/lib/hotspare-volumes/data.img"; frontend "socket"; }; unit "writer.service"
from fixtures.frozen_disks import assert_writes_wait, frozen, start_writer
from fixtures.hiccups import protected
from volumes import acknowledged, nothing_is_lost, wait_writes

witness.start()
start_writer(alpha, beta)

with subtest("the primary is frozen during a pause"):
    alpha.succeed("hotspare pause")
    assert_writes_wait(8, alpha)
    alpha.succeed("hotspare resume")

with subtest("both replicas are frozen, and with them a majority of the registers"):
    protected(alpha, beta)
    assert_writes_wait(8, alpha, beta)

with subtest("a ready standby takes over"):
    protected(alpha, beta)
    with frozen(alpha):
        beta.wait_for_unit("cluster-up.service", timeout=15)
        nothing_is_lost(beta, acknowledged(alpha))
        wait_writes(beta)
