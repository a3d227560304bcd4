# No request to systemd lets a suspended service run beside its successor, even if the gate hangs.
# lab-config: unit "ticker.service"; hold-down "1s"; outage-budget "4s"
from fixtures.hiccups import IS_FROZEN, blackout, protected

# It writes without a fork, so that a thaw of a few milliseconds shows.
TICKER = """[Service]
ExecStart=bash -c 'exec 3<> <(:); while :; do echo >> /run/ticks; read -t 0.05 -u 3; done'
ExecReload=sh -c 'echo >> /run/ticks'
"""
REQUESTS = ("thaw ticker", "thaw cluster-default.slice", "thaw cluster.slice", "daemon-reexec", "reload ticker", "restart nginx")
IS_LOCKED = "grep cgroup.freeze /proc/1/mountinfo"

for node in (alpha, beta):
    (node.root / "etc/systemd/system/ticker.service").write_text(TICKER)
start_all()

for fault in ("true", "systemctl kill -s STOP cluster-lease"):
    with subtest(f"a suspension after `{fault}`"):
        primary, standby = protected(alpha, beta)
        primary.succeed(fault)
        with blackout(primary):
            standby.wait_for_unit("cluster-up.service")
            ticks = primary.succeed("wc -l < /run/ticks")
            for request in REQUESTS:
                primary.succeed(IS_FROZEN)
                primary.execute(f"timeout 1 systemctl {request}")
                t.assertEqual(primary.succeed("wc -l < /run/ticks"), ticks, request)
        primary.wait_until_fails(f"pgrep -x nginx || {IS_LOCKED}", timeout=30)
        t.assertEqual(primary.succeed("wc -l < /run/ticks"), ticks)
        if primary.get_unit_property("nginx", "FreezerState") == "frozen":  # since systemd 256, a thaw leaves that behind
            t.assertIn("regards it as frozen; reboot", primary.fail("hotspare doctor"))
            standby.wait_until_succeeds("(! hotspare status) | grep frozen")
            primary.reboot()

with subtest("where mounts are forbidden, doctor says so and the group is killed"):
    primary, standby = protected(alpha, beta)
    t.assertNotIn("cannot be suspended", standby.execute("hotspare doctor")[1])
    t.assertIn("cannot be suspended", standby.execute("setpriv --bounding-set -sys_admin hotspare doctor")[1])
    standby.fail(IS_LOCKED)
    standby.succeed("mkdir /run/systemd/system/cluster-lease.service.d")
    standby.copy_text("/run/systemd/system/cluster-lease.service.d/90-confined.conf", "[Service]\nCapabilityBoundingSet=~CAP_SYS_ADMIN\n")
    standby.succeed("systemctl daemon-reload")
    protected(alpha, beta)
    standby.succeed("hotspare switchover")
    primary, standby = protected(alpha, beta)
    with blackout(primary):
        standby.wait_for_unit("cluster-up.service")
        primary.fail("pgrep -x nginx")
