# A crash loop fails over whatever the unit's restart settings are. A single crash and clean exits move nothing.
# lab-config: outage-budget "8s"
# lab-unhealthy: several services crash on alpha
from fixtures.unit_groups import add_group, observe

SERVICE = "[Unit]\nStartLimitIntervalSec=0\n[Service]\nRestart=always\n"
CRASHES = SERVICE + "ExecStart=sh -c 'test -e /run/broken || exec sleep infinity; sleep 2; exit 1'\n"
LOOPS = {
    "steady": {"service": CRASHES + "RestartSec=5"},
    "instant": {"service": CRASHES + "RestartSec=0"},
    "patient": {"service": CRASHES + "RestartSec=10min"},
    "member": {"target": "[Unit]\nWants=member.service", "service": CRASHES + "RestartSec=1"},
}
OTHERS = {
    "once": {"service": SERVICE + "ExecStart=sleep infinity\nRestartSec=10min"},
    "worker": {"service": SERVICE + "ExecStart=sleep 1\nRestartSec=4"},
    "never": {"service": SERVICE + "ExecStartPre=test %H != alpha\nExecStart=sleep infinity\nRestartSec=5"},
}
for name, units in (LOOPS | OTHERS).items():
    add_group((alpha, beta, witness), name, units)
start_all()
for name in [*LOOPS, "once", "worker"]:
    alpha.wait_until_succeeds(f"hotspare status --json | jq -e '.answers[] | select(.group == \"{name}\") | .label == \"OK\"'", timeout=60)

alpha.succeed(f"touch /run/broken; systemctl kill -s KILL --kill-whom=main once {' '.join(LOOPS)}")
seen = observe(alpha, 35)

with subtest("each loop fails over, and is not OK between the crashes"):
    for name in [*LOOPS, "never"]:
        t.assertLess(seen[name].moved, 30, name)
        t.assertNotIn("OK", [word for at, word in seen[name].verdicts.items() if at > 1], name)
        beta.wait_for_unit(f"{name}.service")
        alpha.succeed(f"journalctl -u hotspare-leased | grep -F '{name}.service (crash loop)'")

with subtest("a single crash restarts in place"):
    t.assertEqual(seen["once"].moved, float("inf"))
    t.assertEqual(list(seen["once"].verdicts.values())[-1], "OK")
    alpha.require_unit_state("once.service")

with subtest("a worker that exits cleanly stays OK"):
    t.assertEqual((seen["worker"].moved, set(seen["worker"].verdicts.values())), (float("inf"), {"OK"}), seen["worker"].reasons)
