# The stop commands of daemons and of a generated service finish after a lost lease, and the node is ready again unaided.
# lab-config: unit "plain@a.service"; unit "restarting.service"; unit "script.service"; outage-budget "4s"; hold-down "1s"
# lab-slow: yes
# lab-unhealthy: beta is in neither role
DAEMON = "[Service]\nExecStartPre=mkdir /tmp/left-%N\nExecStart=sleep infinity\n"
UNDO = "sh -c 'sleep 1; test -O /tmp/left-%N && rmdir /tmp/left-%N'\n"
SCRIPT = f"[Service]\nType=forking\nRemainAfterExit=yes\nGuessMainPID=no\nExecStart=mkdir /tmp/left-%N\nExecStop={UNDO}"
for node in (alpha, beta):
    (node.root / "etc/systemd/system/plain@.service").write_text(f"{DAEMON}User=daemon\nExecStopPost={UNDO}")
    (node.root / "etc/systemd/system/restarting.service").write_text(f"{DAEMON}Restart=always\nExecStopPost=-{UNDO}")
    (node.root / "etc/script.service").write_text(SCRIPT)
    generator = node.root / "usr/lib/systemd/system-generators/script"
    generator.write_text("#!/bin/sh\ncp /etc/script.service $3\n")
    generator.chmod(0o755)
start_all()
alpha.wait_until_succeeds("hotspare status", 120)

with subtest("after a partition"):
    t.assertEqual(len(alpha.succeed("ls -d /tmp/left-*").split()), 3)
    alpha.block()
    beta.wait_for_unit("cluster-up.service", timeout=30)
    alpha.wait_until_fails("ls -d /tmp/left-*", 20)
    alpha.unblock()
    beta.wait_until_succeeds("hotspare status", 30)

with subtest("a command that fails is reported and retried"):
    beta.succeed("touch /tmp/left-plain@a/obstacle; systemctl kill --signal=KILL cluster-lease.service")
    alpha.wait_until_succeeds("(! hotspare status) | grep 'stop command of plain@a.service'", 30)
    beta.succeed("rm /tmp/left-plain@a/obstacle")
    alpha.wait_until_succeeds("hotspare status", 60)
    beta.fail("ls -d /tmp/left-*")
    beta.fail("ls /run/systemd/system/hotspare-stop-*")

with subtest("the only candidate cleans up before it takes the group again"):
    beta.succeed("systemctl stop cluster-standby.target")
    alpha.wait_until_fails("hotspare status", 30)
    alpha.succeed("systemctl kill --signal=KILL cluster-lease.service")
    alpha.wait_until_fails("systemctl is-active cluster-up.service", 30)
    alpha.wait_until_succeeds("systemctl is-active cluster-up.service", 60)
    alpha.fail("journalctl -o cat -t mkdir | grep .")
    alpha.require_unit_state("plain@a.service")
