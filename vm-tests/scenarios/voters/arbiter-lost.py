# The arbiter is lost: a warning and nothing else. A data node is lost as well: the survivor suspends its group, and says why; when the
# arbiter is back it goes on.
# lab-config: outage-budget "5s"
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
for node in (alpha, beta):
    node.wait_until_succeeds("(hotspare status -v || true) | grep 'votes .*alpha, beta, witness (quorum)'")
pid = alpha.get_unit_property("nginx.service", "MainPID")

with subtest("the arbiter loses its power: a warning, and nothing moves"):
    since = alpha.succeed("journalctl -n 0 --show-cursor | sed -n 's/^-- cursor: //p'").strip()  # at the start it was not there yet
    witness.crash()
    alpha.wait_until_succeeds(f"journalctl -o cat --no-pager --after-cursor='{since}' MESSAGE_ID=df8bb0fc8efa5771650d3e7e41abf66f PRIORITY=4 | grep 'voter witness is unreachable; 2 of 3 are'")
    for node in (alpha, beta):
        node.wait_until_succeeds("(hotspare status -v || true) | grep 'witness (unreachable for'")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
    assert "primary     alpha (epoch 1" in alpha.succeed("hotspare status -v || true")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'if this node failed now: no failover'")  # its groups notice one by one

with subtest("its voter is restarted, and so is that of the primary: nothing moves"):
    alpha.succeed("systemctl restart hotspare-arbiter")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep -E 'lease 3[1-3].. of 3636 ms left'")  # both voters that are left have renewed it
    beta.succeed("systemctl restart hotspare-arbiter")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'votes       alpha, beta, '")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)

with subtest("the standby is lost as well: the survivor suspends its group, and says why"):
    beta.crash()
    alpha.wait_until_succeeds("grep -x 'frozen 1' /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events")
    alpha.fail("ip -o addr show to 192.0.2.100 | grep .")
    alpha.wait_until_succeeds("(hotspare status || true) | grep -z 'CUT OFF  alpha reaches 1 of 3 voters.*suspended'")

with subtest("the arbiter is back: it goes on with the same processes"):
    witness.start()
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "alpha")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
