# A node is not a ready standby after the gate has killed a daemon's ExecStopPost=, even if systemd restarts the daemon.
# lab-config: unit "plain.service"; unit "restarting.service"; outage-budget "8s"; hold-down "1s"
# lab-slow: yes
DAEMON = "[Service]\nExecStartPre=mkdir /run/%N\nExecStart=sleep infinity\nExecStopPost=sh -c 'sleep 2; rmdir /run/%N'\n"
for node in (alpha, beta):
    (node.root / "etc/systemd/system/plain.service").write_text(DAEMON)
    (node.root / "etc/systemd/system/restarting.service").write_text(DAEMON + "Restart=always\n")
start_all()
alpha.wait_until_succeeds("hotspare status", 120)
alpha.require_unit_state("plain.service")
alpha.block()
beta.wait_for_unit("cluster-up.service", timeout=60)
alpha.unblock()

for name in ("plain", "restarting"):
    with subtest(f"{name}.service has cleaned up or is reported"):
        alpha.wait_until_succeeds(f"test ! -d /run/{name} || (! hotspare status -v) | grep 'stop command of {name}.service'", 30)

with subtest("the node is ready again after the cleanup"):
    alpha.succeed("systemctl reset-failed; rm -rf /run/plain /run/restarting /run/hotspare/*.unclean")
    beta.wait_until_succeeds("hotspare status", 60)
    beta.succeed("hotspare switchover")
