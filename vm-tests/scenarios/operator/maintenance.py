# A machine is taken out: its role moves first, and it leads nothing, also after a reboot and when the other one is gone, until somebody brings
# it back. If nobody could take the role, it stays.
start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("hotspare status")

with subtest("a witness is not told to take another node out"):
    t.assertIn("hotspare out --check", witness.fail("hotspare out 2>&1"))
    witness.wait_until_succeeds("hotspare out --check")

with subtest("its role moves, and every node says why nobody could take over"):
    assert "alpha is in maintenance" in alpha.succeed("hotspare out")
    beta.succeed("systemctl is-active cluster-up.service")
    for node in (alpha, beta):
        node.wait_until_succeeds("(hotspare status || true) | grep 'reason: alpha: out for maintenance'")
    assert "action: on alpha, run `hotspare back`" in beta.execute("hotspare status")[1]
    alpha.fail("systemctl start cluster-primary.target")
    alpha.wait_until_succeeds("journalctl -b -o cat -u cluster-lease | grep 'out for maintenance'")

with subtest("the other one can't go as well: there it stays as it was"):
    assert "cannot put beta into maintenance" in beta.fail("hotspare out 2>&1")
    beta.succeed("systemctl is-active cluster-up.service; test ! -e /var/lib/hotspare/out")

with subtest("it stays out after a reboot, and when the other one loses its power"):
    alpha.reboot()
    beta.wait_until_succeeds("(hotspare status || true) | grep 'reason: alpha: out for maintenance'")
    beta.crash()
    alpha.wait_until_succeeds("(hotspare status || true) | grep '^DOWN'")
    alpha.succeed("sleep 3")
    alpha.fail("systemctl is-active cluster-primary.target")

with subtest("brought back, it takes the role"):
    alpha.succeed("hotspare back")
    alpha.wait_for_unit("cluster-up.service")
