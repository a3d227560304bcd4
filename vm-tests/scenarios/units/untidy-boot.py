# A booting node waits only for the jobs that its group needs, names them, and gates the units that trigger a member.
# lab-config: outage-budget "5s"; hold-down "1s"; unit "first.service"; unit "late.socket"
# lab-unhealthy: alpha has left multi-user.target
from manual_pair import wait_for_status

TRIGGERS = ("nginx.socket", "nginx.path", "nginx.timer")
ONESHOT = "[Service]\nType=oneshot\nExecStart="
# Each unit has the target that wants it. Debian's nginx.service is ordered after remote-fs.target.
UNITS = {
    "endless.service": ("multi-user", f"{ONESHOT}sleep infinity"),
    "once.service": ("multi-user", f"{ONESHOT}sh -c 'echo ran >> /run/once; false'"),
    "share.service": (
        "remote-fs",
        f"[Unit]\nBefore=remote-fs.target\n{ONESHOT}sh -c 'until test -e /etc/go; do sleep 0.2; done'\nRemainAfterExit=yes",
    ),
    # Debian's beanstalkd.socket has this explicit order.
    "nginx.socket": ("sockets", "[Unit]\nPartOf=nginx.service\nBefore=sockets.target\n[Socket]\nListenStream=/run/web.sock"),
    # The group lists such a socket after an enabled service.
    "first.service": ("multi-user", "[Service]\nExecStart=sleep infinity"),
    "late.service": ("multi-user", "[Service]\nExecStart=sleep infinity"),
    "late.socket": ("sockets", "[Unit]\nBefore=sockets.target\n[Socket]\nListenStream=/run/late.sock"),
    "nginx.path": ("multi-user", "[Unit]\nPartOf=nginx.service\n[Path]\nPathExists=/etc/hostname"),
    "nginx.timer": ("timers", "[Timer]\nOnActiveSec=0"),
}

for node in (alpha, beta):
    directory = node.root / "etc/systemd/system"
    for unit, (target, text) in UNITS.items():
        (directory / unit).write_text(f"{text}\n")
        (directory / f"{target}.target.wants").mkdir(exist_ok=True)
        (directory / f"{target}.target.wants/{unit}").symlink_to(f"../{unit}")
    (directory / "nginx.service.d").mkdir(exist_ok=True)
    (directory / "nginx.service.d/socket.conf").write_text("[Unit]\nRequires=nginx.socket\n")
for node in (alpha, beta, witness):
    node.start()

with subtest("the boot has no ordering cycle"):
    # systemd reports a cycle of the boot before the journal runs.
    t.assertNotIn("ordering cycle", alpha.succeed("systemd-analyze verify --man=no --generators=yes multi-user.target 2>&1"))

with subtest("status names the job that the group needs"):
    wait_for_status(beta, "alpha.*waiting for the job of share.service")
    wait_for_status(beta, "action: .*systemctl status share.service", 5)

with subtest("the node that is ready serves, although its boot never ends"):
    beta.succeed("touch /etc/go")
    beta.wait_for_unit("cluster-primary.target")
    alpha.succeed("touch /etc/go")
    wait_for_status(alpha, "^OK .*runs on beta")
    for unit in TRIGGERS:
        beta.require_unit_state(unit)
        alpha.require_unit_state(unit, "inactive")

with subtest("a role change does not repeat the jobs of the boot"):
    runs = [node.succeed("cat /run/once") for node in (alpha, beta)]
    alpha.succeed("hotspare switchover")
    wait_for_status(beta, "^OK .*runs on alpha")
    t.assertEqual([node.succeed("cat /run/once") for node in (alpha, beta)], runs)

with subtest("isolating a role keeps the machine's other units"):
    beta.succeed("systemctl isolate cluster-primary.target")
    beta.require_unit_state("share.service")
    beta.require_unit_state("endless.service", "activating")
    wait_for_status(beta, "^OK .*runs on beta")

with subtest("a shutdown hands the group over"):
    beta.succeed("mkdir -p /var/log/journal; journalctl --flush")
    beta.shutdown()
    beta.start()
    journal = beta.succeed("journalctl -o cat -D /var/log/journal")
    t.assertNotIn("ordering cycle", journal)
    t.assertIn("handed over to alpha, which is primary in epoch 4", journal)
    wait_for_status(alpha, "^OK .*runs on alpha")

with subtest("the roles stop with multi-user.target"):
    alpha.succeed("systemctl stop multi-user.target")
    beta.wait_for_unit("cluster-primary.target")
