# A freeze restarts nothing if it outlasts the watchdogs or a node is missing, and a backup does not fill the disk.
# lab-config: volume "data" { backing "/var/lib/hotspare-volumes/data.img"; frontend "socket"; }; unit "writer.service"
# lab-slow: yes
# lab-unhealthy: failover is paused
from fixtures.frozen_disks import assert_writes_wait, frozen, start_writer
from fixtures.hiccups import protected
from volumes import acknowledged, nothing_is_lost, wait_writes

STATE = "/var/lib/hotspare-replicate"

witness.start()
start_writer(alpha, beta)

with subtest("both nodes are frozen for a minute"):
    assert_writes_wait(60, alpha, beta)

with subtest("writes continue without a frozen standby"):
    protected(alpha, beta)
    with frozen(beta):
        wait_writes(alpha, timeout=10)
        assert_writes_wait(8, alpha)

with subtest("the standby is out"):
    protected(alpha, beta)
    beta.succeed("hotspare out")
    assert_writes_wait(8, alpha)
    beta.succeed("hotspare back")

with subtest("a takeover would need the frozen primary's vote"):
    protected(alpha, beta)
    witness.block()
    assert_writes_wait(12, alpha)
    witness.unblock()

with subtest("a pinned primary has only its own frozen voter"):
    protected(alpha, beta)
    alpha.succeed("hotspare pause --pin")
    alpha.block()
    assert_writes_wait(8, alpha)
    alpha.unblock()
    alpha.wait_until_succeeds("hotspare resume")

with subtest("a backup that does not fit leaves room for the registers"):
    protected(alpha, beta)
    free = f"df -B1M --output=avail {STATE} | tail -n 1"
    beta.succeed(f"fallocate -l $(($({free}) - 42))M {STATE}/filler")
    t.assertIn("free space", beta.fail(f"hotspare volume backup data --to - 2>&1 > {STATE}/image"))
    t.assertGreaterEqual(int(beta.succeed(free)), 32)
    beta.succeed(f"rm {STATE}/filler {STATE}/image")

with subtest("a switchover leaves a stalled disk even during a pause"):
    protected(alpha, beta)
    alpha.succeed("hotspare pause")
    with frozen(alpha):
        beta.succeed("hotspare switchover", timeout=60)
        nothing_is_lost(beta, acknowledged(alpha))
        wait_writes(beta)
