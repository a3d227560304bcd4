# The migration converts a node's state once, whenever it is interrupted, and no former unit starts meanwhile. The check refuses what it cannot convert.
# lab-config: outage-budget "10s"
# lab-unhealthy: the group far has only one candidate
import json

from cluster import REPO

FILE = "/etc/hotspare/cluster.kdl"
STATE = "/var/lib/hotspare-gate"
MARKER = "/var/lib/hotspare-keep/migrated"
UNITS = "/etc/systemd/system"
BLOCK = "service.d/50-hotspare-removed.conf"
CHECK = "sh /root/check-upgrade 2>&1"
UNCONVERTED = f"""rm -rf {MARKER}* {STATE}/*.established* {UNITS}.control/{{former,removed}}.service.d
mkdir -p {STATE}/gated {STATE}/superseded/default {UNITS}/removed.service.d
touch {STATE}/gated/former.service /var/lib/hotspare-keep/local-data.kdl
ln -sfn /var/lib/app {STATE}/superseded/default/-var-lib-app
echo [] > {STATE}/default.tolerated
printf '[Unit]\\nConditionPathExists=/run/hotspare-gate/.open\\n' > {UNITS}/removed.{BLOCK}
"""
SNAPSHOT = f"find {STATE} /var/lib/hotspare-keep {UNITS}.control {UNITS}/removed.service.d ! -type d -exec cksum {{}} + | sort"
IS_RECORDED = f"""test -e {STATE}/gated/former.service -o -s {UNITS}.control/former.{BLOCK}
test -s {UNITS}/removed.{BLOCK} -o -s {UNITS}.control/removed.{BLOCK}
"""


def running():
    return [unit for unit in ("former", "removed") if beta.execute(f"systemctl is-active {unit}")[0] == 0]


for node in (alpha, beta, witness):
    path = node.root / FILE[1:]
    path.write_text(path.read_text() + 'group "far" { candidates "alpha"; unit "former.service"; outage-budget "10s"; }\n')
    for name in ("former", "removed"):
        (node.root / UNITS[1:] / f"{name}.service").write_text("[Service]\nExecStart=sleep infinity\n")
    node.start()
alpha.wait_for_unit("cluster-up.service", timeout=120)
beta.wait_for_file(f"{STATE}/default.established")
beta.succeed(f"test -e {MARKER}", "systemctl start hotspare-keep", "systemctl stop 'hotspare*'")
beta.copy_from_host(str(REPO / "packaging/check-upgrade.sh"), "/root/check-upgrade")

with subtest("the check refuses a unit that escapes the gate"):
    beta.succeed(UNCONVERTED, CHECK, f"""echo '["app.service starts a container"]' > {STATE}/default.tolerated""")
    t.assertIn("app.service starts a container", beta.fail(CHECK))

with subtest("the check refuses an unfinished import"):
    beta.succeed(UNCONVERTED)
    beta.copy_text("/root/other.kdl", 'group "default" {\n    bind "/srv/data/var/lib/app" "/var/lib/app"\n}\n')
    check = f"unshare -m sh -c 'mount --bind /root/other.kdl {FILE}; {CHECK}'"
    beta.succeed(check)
    for damage in (f"echo /var/lib/app > {STATE}/superseded/default/.conflicts", f"rm -r {STATE}/superseded; mkdir -p {STATE}/superseded/default"):
        beta.succeed(damage)
        t.assertIn("the import of /var/lib/app", beta.fail(check))

with subtest("the check refuses an encoding that is no longer read"):
    beta.succeed(UNCONVERTED)
    for readable in ("echo 'cluster \"ä\"'", "printf 'cluster a // \\xe4\\n'", "echo cluster | iconv -t UTF-16"):
        beta.succeed(f"{readable} > /root/other.kdl", check)
    for unreadable in ("printf 'cluster \\xe4\\n'", "echo cluster | iconv -t UTF-16LE", "echo cluster | iconv -t UTF-32"):
        beta.succeed(f"{unreadable} > /root/other.kdl")
        t.assertIn("is not UTF-8", beta.fail(check))

with subtest("the migration converts the records, and runs only once"):
    beta.succeed(UNCONVERTED, "hotspare migrate-state")
    converted = beta.succeed(SNAPSHOT)
    t.assertNotRegex(converted, f"gated|superseded|tolerated|local-data|{UNITS}/")
    t.assertLessEqual({"nginx.service", "address 192.0.2.100"}, set(json.loads(beta.succeed(f"cat {STATE}/default.established"))))
    beta.succeed(f"rm {STATE}/default.established", "hotspare migrate-state", f"test ! -e {STATE}/default.established")

with subtest("after an interruption before any change, the units are still recorded and the next run has the same result"):
    interruptions = 0
    for calls in ("/^mkdir", "write", "fsync", "/^rename", "/^unlink$", "unlinkat"):
        for count in range(1, 100):
            beta.succeed(UNCONVERTED)
            status, output = beta.execute(f"strace -o /dev/null -e 'inject={calls}:signal=KILL:when={count}' hotspare migrate-state 2>&1")
            if status == 0:
                break
            t.assertEqual(status, 137, output)
            interruptions += 1
            t.assertEqual(beta.succeed(f"{IS_RECORDED} hotspare migrate-state; {SNAPSHOT}"), converted, f"{calls} {count}")
    t.assertGreater(interruptions, 20)

with subtest("after a power cut before the migration, the boot runs it before any service"):
    beta.succeed(UNCONVERTED, "systemctl add-wants multi-user.target former.service removed.service", "sync")
    beta.crash()
    beta.start()
    beta.wait_for_unit("multi-user.target")
    beta.succeed(f"test -e {MARKER}")
    t.assertEqual(running(), [])
    beta.fail("journalctl -b -o cat -u former -u removed | grep ^Started")

with subtest("a converted unit can be released"):
    beta.succeed(f"rm {UNITS}.control/removed.{BLOCK}", "systemctl daemon-reload", "systemctl start former removed")
    t.assertEqual(running(), ["removed"])
