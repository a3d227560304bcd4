# The stop commands of a oneshot run after a lost lease, and a node is not eligible while one has not finished.
# lab-config: unit "tunnel@wg0.service"; unit "slow.service"; outage-budget "8s"; hold-down "1s"
# lab-slow: yes
# lab-unhealthy: a stop command's program is missing on beta
ONESHOT = "[Service]\nType=oneshot\nRemainAfterExit=yes\n"
UNITS = {
    "tunnel@.service": ONESHOT + "ExecStart=mkdir /run/%i\nExecStop=sleep 0.3\n"
    "ExecStop=sh -c 'test ! -e /run/hang || exec sleep 1003'\nExecStop=rmdir /run/%i\n",
    "slow.service": ONESHOT + "ExecStart=sh -c 'test ! -e /run/slow || sleep 1004'\nExecStop=/etc/undo\n",
}
for node in (alpha, beta):
    for name, text in UNITS.items():
        (node.root / "etc/systemd/system" / name).write_text(text)
    (node.root / "etc/undo").write_text("#!/bin/sh\ntouch /run/undone\n")
    (node.root / "etc/undo").chmod(0o755)
start_all()
alpha.wait_until_succeeds("hotspare status", 120)

with subtest("after a partition"):
    alpha.succeed("test -d /run/wg0; systemctl daemon-reload")
    beta.succeed("touch /run/slow")
    alpha.block()
    alpha.wait_until_fails("test -d /run/wg0", timeout=30)
    beta.wait_until_succeeds("pgrep -fx 'sleep 1004'", 40)
    alpha.unblock()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'", 40)

with subtest("after the gate is killed while the group is still starting"):
    beta.succeed("test -d /run/wg0; rm /run/slow; systemctl kill --signal=KILL cluster-lease.service")
    beta.wait_until_fails("test -d /run/wg0", timeout=30)
    alpha.wait_for_unit("cluster-up.service", timeout=40)
    beta.wait_for_file("/run/undone", 30)
    alpha.wait_until_succeeds("hotspare status", 40)

with subtest("the only candidate runs them before it takes the group again"):
    invocation = alpha.get_unit_property("tunnel@wg0.service", "InvocationID")
    beta.succeed("systemctl stop cluster-standby.target")
    alpha.wait_until_fails("hotspare status", 30)
    alpha.succeed("systemctl kill --signal=KILL cluster-lease.service")
    alpha.wait_until_succeeds(f"systemctl show -P InvocationID tunnel@wg0.service | grep . | grep -v {invocation}", 40)
    alpha.wait_for_unit("cluster-up.service", timeout=40)
    alpha.require_unit_state("tunnel@wg0.service")
    beta.succeed("systemctl start cluster-standby.target")
    alpha.wait_until_succeeds("hotspare status", 40)

with subtest("a stop command that is killed makes the node ineligible until it has been repeated"):
    alpha.succeed("touch /run/hang; systemctl kill --signal=KILL cluster-lease.service")
    alpha.wait_until_succeeds("pgrep -fx 'sleep 1003'", 30)
    beta.wait_until_succeeds("(! hotspare status) | grep 'tunnel@wg0.service is still stopping'", 30)
    # The handler for strays must finish without killing the command.
    alpha.wait_until_succeeds("systemctl show -P ActiveState hotspare-strays | grep -x activating", 30)
    alpha.succeed("systemctl start hotspare-strays; pgrep -fx 'sleep 1003'", timeout=60)
    alpha.succeed("kill -KILL $(systemctl show -P ControlPID tunnel@wg0.service)")
    alpha.wait_until_succeeds("grep hotspare-stop- /proc/$(pgrep -fx 'sleep 1003')/cgroup", 30)
    alpha.succeed("systemctl reset-failed; systemctl restart hotspare-leased")  # as in a NixOS switch
    alpha.wait_until_succeeds("(! hotspare status) | grep 'tunnel@wg0.service is still stopping'", 30)
    beta.fail("hotspare switchover")
    alpha.succeed("rm /run/hang; kill -KILL $(systemctl show -P ControlPID hotspare-stop-tunnel@wg0)")
    beta.wait_until_succeeds("hotspare status", 30)
    alpha.fail("test -d /run/wg0")

with subtest("so does one that cannot start, and a reload does not hide it"):
    beta.succeed("rm /etc/undo; systemctl kill --signal=KILL cluster-lease.service")
    alpha.wait_for_unit("cluster-up.service", timeout=40)
    alpha.wait_until_succeeds("(! hotspare status) | grep 'slow.service did not finish (exit-code)'", 30)
    beta.succeed("systemctl daemon-reload; systemctl restart hotspare-leased")
    beta.wait_until_succeeds("(! hotspare status) | grep 'systemctl reset-failed slow.service'", 30)
    alpha.fail("hotspare switchover")

with subtest("an operator can declare it done"):
    beta.succeed("systemctl reset-failed slow.service; rm /run/hotspare/slow.service.unclean")
    alpha.wait_until_succeeds("hotspare status", 30)
