# Nothing of a group runs on a standby: not a target member that is hard to find, a dependent unit, or a scope that another daemon starts in the slice.
# lab-config: unit "shop@eu.target"; unit "setup.service"; outage-budget "10s"; hold-down "1s"
# lab-unhealthy: hotspare is removed from beta
SLEEP = "[Service]\nExecStart=sleep 1001\n"
ENABLED = "[Install]\nWantedBy=multi-user.target\n"
FILES = {
    "etc/systemd/system/shop@.target": "# Café\n[Unit]\nWants=web@%i.service packaged.target\n" + ENABLED,
    "etc/systemd/system/web@.service": SLEEP,
    "usr/lib/systemd/system/packaged.target": "[Unit]\nWants=web@packaged.service\n",
    "etc/systemd/system/dependent.service": "[Unit]\nRequires=web@eu.service\nAfter=web@eu.service\n" + SLEEP + ENABLED,
    "etc/systemd/system/setup.service": "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=touch /run/set-up\nExecStop=sh -c 'sleep 0.5; rm /run/set-up'\n",
    "etc/systemd/system-generators/quadlet": f"#!/bin/sh\ncd $1; printf '{SLEEP}' > generated.service\n"
    "mkdir shop@eu.target.wants; ln -s ../generated.service shop@eu.target.wants/\n",
}
SCOPE = "systemd-run --scope --slice=cluster-default.slice"
COUNT = "pgrep -cfx 'sleep 1001' || true"
ESCAPED = r"'web@c\x2dd.service'"

for node in (alpha, beta):
    for path, text in FILES.items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text, encoding="latin-1")
    (node.root / "etc/systemd/system-generators/quadlet").chmod(0o755)
    wants = node.root / "etc/systemd/system/multi-user.target.wants"
    (wants / "shop@eu.target").symlink_to("../shop@.target")
    (wants / "dependent.service").symlink_to("../dependent.service")
start_all()


def runs_members(node):
    node.wait_until_succeeds("for pid in $(pgrep -fx 'sleep 1001'); do cat /proc/$pid/cgroup; done | grep -c ^0:.*cluster-default.slice | grep -x 4")


with subtest("all members run in the primary's slice and nowhere else"):
    runs_members(alpha)
    beta.wait_until_succeeds(f"({COUNT}) | grep -x 0")
    alpha.wait_until_succeeds("hotspare status")
    alpha.succeed(f"{SCOPE} true")
    beta.fail(f"{SCOPE} true")

with subtest("a running unit with an escaped name is stopped when it becomes a member"):
    beta.succeed(f"systemctl start {ESCAPED}; systemctl add-wants packaged.target {ESCAPED}")
    beta.wait_until_fails(f"systemctl is-active {ESCAPED}")
    beta.succeed("rm -r /etc/systemd/system/packaged.target.wants")

with subtest("status is not OK while a member cannot be gated"):
    override = "/etc/systemd/system/web@eu.service.d"
    beta.succeed(f"mkdir {override}; echo '[Unit]' > {override}/50-hotspare.conf; systemctl daemon-reload")
    alpha.wait_until_succeeds("(! hotspare status) | grep 'web@eu.service is not gated'")
    beta.succeed(f"rm -r {override}; systemctl daemon-reload")
    alpha.wait_until_succeeds("hotspare status")

with subtest("a node is ineligible once a unit would escape the gate"):
    beta.succeed(f"mkdir {override}; printf '[Service]\\nExecStart=\\nExecStart=systemd-run --wait sleep 1001' > {override}/escape.conf")
    beta.succeed("systemctl daemon-reload")
    alpha.wait_until_succeeds("(! hotspare status) | grep 'outside the gate'")
    t.assertIn("outside the gate", alpha.fail("hotspare switchover 2>&1"))
    beta.succeed(f"rm -r {override}; systemctl daemon-reload")
    alpha.wait_until_succeeds("hotspare status")

with subtest("after a partition, a daemon cannot restart its container in the old primary's slice"):
    alpha.succeed(f"systemd-run -u engine sh -c 'while sleep 0.3; do {SCOPE} sleep 1002; echo >> /run/attempts; done'")
    alpha.wait_until_succeeds("pgrep -fx '[^ ]*sleep 1002'")
    alpha.block()
    runs_members(beta)
    alpha.fail("pgrep -fx '[^ ]*sleep 100[12]'")
    alpha.wait_until_succeeds("test $(wc -l < /run/attempts) -gt 5")
    alpha.succeed("systemctl stop engine")
    alpha.wait_until_fails("test -e /run/set-up", timeout=20)
    alpha.unblock()

with subtest("nothing starts when the standby boots, and it can still take over"):
    alpha.shutdown()
    alpha.start()
    alpha.wait_for_unit("multi-user.target")
    t.assertEqual(alpha.get_unit_property("generated.service", "ExecMainPID"), "0")
    t.assertEqual(alpha.succeed(COUNT).strip(), "0")
    alpha.fail(f"{SCOPE} true")
    alpha.wait_until_succeeds("hotspare status")
    alpha.succeed("hotspare switchover")
    runs_members(alpha)

with subtest("nothing starts on a standby from which hotspare was removed"):
    beta.succeed("rm -r /usr/lib/systemd/system{,-generators}/hotspare* /usr/bin/hotspare*")
    beta.shutdown()
    beta.start()
    beta.wait_for_unit("multi-user.target")
    t.assertEqual(beta.succeed(COUNT).strip(), "0")
    beta.fail("systemctl is-active nginx")
