# A member of a target stays on one node when the nodes switch to a configuration in which another group lists it.
# lab-config: outage-budget "8s"; unit "app.target"
# lab-slow: yes
# lab-unhealthy: the unit files of the candidates differ
FILE = "/etc/hotspare/cluster.kdl"
RESTART = "hotspare apply --no-reload; systemctl daemon-reload; systemctl restart hotspare-arbiter hotspare-heartbeat; systemctl try-restart hotspare-leased"
WEB = 'group "web" { candidates "beta" "alpha"; unit "part.service"; outage-budget "8s"; }\n'
RUNS = "pgrep -fx 'sleep 1006'"

for node in (alpha, beta):
    (node.root / "etc/systemd/system/app.target").write_text("[Unit]\nWants=part.service\n")
    (node.root / "etc/systemd/system/part.service").write_text("[Service]\nExecStart=sleep 1006\n")
start_all()
alpha.wait_until_succeeds("hotspare status", 120)
first = alpha.succeed(f"cat {FILE}")

with subtest("the member follows its group"):
    for old, new in ((alpha, beta), (beta, alpha)):
        old.wait_until_succeeds("hotspare status")
        log.info(old.succeed(f"hotspare switchover default --to {new.name}"))
        new.wait_until_succeeds(RUNS)
        old.fail(RUNS)

with subtest("the new group waits while the old one runs the member"):
    for node in (witness, beta):
        node.copy_text(FILE, first + WEB)
        node.succeed(RESTART)
    alpha.copy_text(FILE, first + WEB)
    alpha.succeed("systemctl stop hotspare-converge; hotspare apply --no-reload; systemctl restart hotspare-arbiter")
    beta.wait_until_succeeds(f"{RUNS} || (hotspare status -v || true) | grep 'part.service is still in use by another group'", 40)
    beta.fail("hotspare switchover web --to beta")
    beta.fail(RUNS)
    alpha.succeed(RUNS)

with subtest("the old group restarts without it once its primary has the new configuration"):
    alpha.succeed(RESTART)
    alpha.wait_until_succeeds("journalctl -u hotspare-leased | grep 'part.service moves from group default to group web'", 20)
    alpha.wait_until_succeeds("hotspare status", 60)
    t.assertEqual(sorted(node.execute(RUNS)[0] for node in (alpha, beta)), [0, 1])

with subtest("a unit that edited unit files move to another group is blocked until it is released"):
    BLOCK = "/etc/systemd/system.control/helper.service.d/50-hotspare-removed.conf"
    node = alpha if alpha.execute(RUNS)[0] == 0 else beta
    node.copy_text("/etc/systemd/system/helper.service", "[Service]\nExecStart=sleep 1007\n")
    node.succeed("systemctl add-wants app.target helper.service")
    node.wait_until_succeeds(f"grep X-Group=default {BLOCK}", 30)
    node.succeed("rm /etc/systemd/system/app.target.wants/helper.service; systemctl add-requires part.service helper.service")
    node.wait_until_succeeds("(hotspare status || true) | grep 'helper.service is blocked here'", 30)
    node.fail("systemctl start helper; systemctl is-active helper")
    node.succeed(f"rm {BLOCK}; systemctl daemon-reload; systemctl start helper; systemctl is-active helper")
    node.wait_until_succeeds(f"grep X-Group=web {BLOCK}", 30)
