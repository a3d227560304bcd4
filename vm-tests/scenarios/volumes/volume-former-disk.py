# A node boots with a configuration that names its former backing disk. That replica is resynced before it is promoted.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; hold-down "2s"; outage-budget "6s"
# lab-slow: yes
from volumes import acknowledged, make_copies, nothing_is_lost, wait_equal, wait_writes

FILE = "/etc/hotspare/cluster.kdl"

make_copies(alpha, beta)
start_all()
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
wait_writes(alpha)
former = beta.succeed(f"cat {FILE}")

with subtest("beta gets a new disk"):
    beta.succeed("systemctl stop hotspare-replicate@data; truncate -s 64M /var/lib/new.img")
    beta.copy_text(FILE, former.replace("data.img", "new.img"))
    beta.succeed("hotspare-replicate create data; hotspare apply; systemctl start hotspare-replicate@data")
    wait_equal(alpha, beta)
    written = wait_writes(alpha)

with subtest("with the former disk and no peer, beta is not promoted although it is in the in-sync set"):
    beta.copy_text(FILE, former)
    for node in (alpha, beta):
        node.freeze()
    for node in (alpha, beta):
        node.crash()
    beta.start()
    beta.wait_until_succeeds("journalctl -b -o cat -u hotspare-replicate@data | grep 'cannot promote .* was rolled back'", timeout=40)
    beta.fail("systemctl is-active writer.service")

with subtest("after a resync, the former disk has every acknowledged write"):
    alpha.start()
    alpha.wait_for_unit("cluster-up.service")
    wait_equal(alpha, beta, ready=False)
    nothing_is_lost(alpha, written)
    written = wait_writes(alpha)
    alpha.succeed("hotspare-replicate verify data")
    beta.wait_until_succeeds("hotspare switchover --to beta", timeout=30)
    beta.wait_for_unit("cluster-up.service")
    nothing_is_lost(beta, max(written, acknowledged(alpha)))
