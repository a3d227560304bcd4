# What people get wrong with a volume is said and costs no data: no `--first`, a copy made anew while nobody leads, a comparison with nobody, an
# image from the first day. A volume keeps its data under another name.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; hold-down "1s"
from volumes import wait_equal

FILE, IMAGE = "/etc/hotspare/cluster.kdl", "/var/lib/data.img"
start_all()

with subtest("both copies are made without --first: the command that is missing is given"):
    for node in (alpha, beta):
        node.succeed(f"systemctl stop hotspare-replicate@data; echo {node.name} > {IMAGE}; truncate -s 64M {IMAGE}")
        assert "create data --first" in node.succeed("hotspare volume create data; systemctl reset-failed; systemctl start hotspare-replicate@data")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'hotspare volume create data --first --again'")
    alpha.succeed(f"systemctl stop hotspare-replicate@data; hotspare-replicate create data --first --again; cp {IMAGE} /root/first.img")
    alpha.succeed("systemctl start hotspare-replicate@data")
    wait_equal(alpha, beta)

with subtest("while nobody leads, no copy is known to be spare"):
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].role == \"primary\"'")
    for node in (beta, alpha):
        node.succeed("systemctl stop cluster-primary.target cluster-standby.target")
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].holder == null'")
    assert "--destroy last-copy" in beta.fail("systemctl stop hotspare-replicate@data; hotspare volume create data --again 2>&1")
    alpha.succeed("systemctl start cluster-standby.target")
    alpha.wait_for_unit("cluster-up.service")
    beta.succeed("systemctl start cluster-standby.target")

with subtest("the other copy is away: nothing is compared, and nobody would lead with it"):
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].copies == [\"alpha\"]'")
    status, said = alpha.execute("hotspare volume verify data 2>&1")
    assert status == 75 and "nothing was compared" in said, said
    assert "beta would take over" not in alpha.execute("hotspare status -v")[1]

with subtest("the only copy that counts goes back to its first day: it doesn't lead, and overwrites nothing"):
    alpha.succeed("systemctl stop cluster-primary.target cluster-standby.target hotspare-replicate@data")
    alpha.succeed(f"cp {IMAGE} /root/last.img; cp /root/first.img {IMAGE}; systemctl start hotspare-replicate@data cluster-standby.target")
    beta.succeed("systemctl start hotspare-replicate@data")
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-replicate@data | grep 'cannot promote .* was rolled back'")
    beta.succeed("hotspare volume status data --json | jq -e '.consistent and .epoch == 1'")
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].holder == null'")
    alpha.succeed(f"systemctl stop hotspare-replicate@data; cp /root/last.img {IMAGE}; systemctl reset-failed; systemctl start hotspare-replicate@data")
    alpha.wait_until_succeeds("hotspare switchover --to alpha")
    wait_equal(alpha, beta)

with subtest("another name, in the words of the manual"):
    for node in (alpha, beta, witness):
        node.succeed(f"""sed -i 's/volume "data"/volume "shop"/' {FILE}""")
    for node in (beta, witness):
        node.succeed("hotspare apply")
    alpha.succeed("systemctl stop cluster-primary.target hotspare-volume@data && hotspare apply && systemctl start cluster-standby.target")
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    for node in (alpha, beta):
        node.wait_for_unit("hotspare-replicate@shop.service")
        node.fail("systemctl is-active hotspare-replicate@data")
        t.assertEqual(node.succeed(f"head -n 1 {IMAGE}"), "alpha\n")
