# Every node is cut off from every other at the same moment: nobody serves, each says why, and when the network is back one does, once.
# lab-nixos: yes
import json

start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")

with subtest("the primary suspends its group, and the standby does not take over"):
    for node in (alpha, beta, witness):
        node.block()
    alpha.wait_until_succeeds("grep -x 'frozen 1' /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events")
    alpha.wait_until_succeeds("(hotspare status || true) | grep -z 'CUT OFF.*suspended'")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'no quorum: 1 of 3 voters answer'")
    beta.fail("systemctl is-active nginx.service cluster-lease.service")
    for node in (alpha, beta):
        node.fail("ip -o addr show to 192.0.2.100 | grep .")
    assert "suspended the group" in alpha.succeed("hotspare events")

with subtest("the network is back: the primary continues its term, or the standby begins the next"):
    for node in (alpha, beta, witness):
        node.unblock()
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who", timeout=60)
    leader = client.succeed("curl -sf --max-time 1 http://vip/who").strip()
    one, other = (alpha, beta) if leader == "alpha" else (beta, alpha)
    one.wait_until_succeeds(f"(hotspare status -v || true) | grep '{other.name} (ready)'")
    other.wait_until_fails("systemctl is-active nginx.service")
    other.wait_until_succeeds(f"(hotspare status -v || true) | grep 'standby for {leader}'")
    assert f"primary     {leader} (epoch {1 if one is alpha else 2}" in other.succeed("hotspare status -v || true")

with subtest("what the client saw: one node at a time"):
    client.succeed("systemctl stop watcher")
    t.assertIn(json.loads(client.succeed("cat /tmp/seen"))["turns"], (["alpha"], ["alpha", "alpha"], ["alpha", "beta"]))
