# A primary that suspends is safe beside nodes of 0.5.0, and so is a gate of 0.5.0 under a lease client that would suspend.
# lab-release: 0.5.0
# lab-config: hold-down "1s"
# lab-slow: yes
from fixtures.hiccups import IS_FROZEN, blackout, protected
from fixtures.upgrade import CONFIG, RollingUpgrade

cluster = RollingUpgrade("0.5.0", alpha, beta, witness)
start_all()
t.assertIs(protected(alpha, beta)[0], alpha)
cluster.upgrade(alpha)
alpha.succeed(f"""sed -i '/hold-down/a on-quorum-loss "suspend"' {CONFIG}; hotspare apply""")

with subtest("the gate that is still running kills the group"), blackout(alpha):
    beta.wait_for_unit("cluster-up.service")
    alpha.fail("pgrep -x nginx")

with subtest("the older witness renews a suspended term"):
    with blackout(beta):
        alpha.wait_for_unit("cluster-up.service", timeout=60)
        pid = alpha.get_unit_property("nginx.service", "MainPID")
        with blackout(witness):
            alpha.wait_until_succeeds(IS_FROZEN, timeout=10)
        client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x alpha")
        t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)

with subtest("the older standby replaces it"):
    with blackout(alpha):
        beta.wait_for_unit("cluster-up.service")
        alpha.succeed(IS_FROZEN)
    alpha.wait_until_fails("pgrep -x nginx", timeout=10)
