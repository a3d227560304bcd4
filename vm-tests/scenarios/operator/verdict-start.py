# A standby that would win the vote, but could not keep the lease or start the group, makes the group DEGRADED.
# lab-config: outage-budget "4s"
# lab-slow: yes
import os
import signal

UNITS = "/run/systemd/system"


def expect_fault(reason: str) -> None:
    alpha.wait_until_succeeds(f"(hotspare status || true) | grep 'reason: .*{reason}'", timeout=90)
    t.assertEqual(alpha.execute("hotspare status --json | jq -c '[.grade, .answers[0].successors]'")[1].strip(), '["unprotected",[]]')


def wait_until_ok() -> None:
    alpha.wait_until_succeeds("hotspare status", timeout=90)


def set_helper(dependency: str, program: str) -> None:
    beta.succeed(
        f"mkdir -p {UNITS}/nginx.service.d",
        f"printf '[Unit]\\n{dependency}=helper.service\\n' > {UNITS}/nginx.service.d/helper.conf",
        f"printf '[Service]\\nType=oneshot\\nExecStart={program}\\n[Install]\\nWantedBy=multi-user.target\\n' > {UNITS}/helper.service",
        "systemctl enable helper.service",
    )


def switchover_on_terminal(reaction: str) -> str:
    """Returns a command line that runs `reaction` after the warning, and types its output."""
    user = f"timeout 20 sh -c 'until grep -q Ctrl-C /tmp/screen; do sleep 0.1; done'; {reaction}"
    return f": > /tmp/screen; ({user}) | script -qefc 'env --default-signal hotspare switchover' /tmp/screen"


start_all()
wait_until_ok()

with subtest("the witness answers too late for a renewal"):
    pid = witness.get_unit_property("hotspare-arbiter.service", "MainPID")
    witness.succeed(f"systemd-run -q --unit=delay sh -c 'while kill -STOP {pid}; do sleep 1.2; kill -CONT {pid}; sleep 0.05; done'")
    expect_fault("the round trip from beta to the voter witness takes")
    witness.succeed("systemctl stop delay", f"kill -CONT {pid}")
    wait_until_ok()

with subtest("the gate is masked"):
    beta.succeed("systemctl mask cluster-lease.service")
    expect_fault("cluster-lease.service, which is masked")
    beta.succeed("systemctl unmask cluster-lease.service")
    wait_until_ok()

with subtest("the service is ordered after a job that never finishes"):
    set_helper("After", "sleep infinity")
    beta.succeed("systemctl start --no-block helper.service")
    expect_fault("would wait for the job of helper.service")
    beta.succeed("systemctl kill -s KILL helper.service")
    wait_until_ok()

with subtest("the service requires a unit that has failed, or whose program is missing"):
    set_helper("Requires", "/usr/local/bin/helper")
    expect_fault("helper.service, which has failed")
    beta.succeed("systemctl reset-failed helper.service", "systemctl start hotspare-doctor.service")
    expect_fault("/usr/local/bin/helper: No such file")
    beta.succeed("cp /usr/bin/true /usr/local/bin/helper", "hotspare doctor --start")
    wait_until_ok()

with subtest("the service lacks a program, a group or a directory, or a condition is not met"):
    beta.succeed("mkdir -p -m 700 /srv/secret")
    for setting, fault in [
        ("ExecStartPost=announce", "announce is not in systemd's search path"),
        ("SupplementaryGroups=certificates", "unknown group certificates"),
        ("ReadWritePaths=/var/lib/site", "/var/lib/site does not exist"),
        ("[Unit]\nConditionPathExists=/etc/%N/site", "ConditionPathExists=/etc/nginx/site is not met"),
        ("[Unit]\nAssertPathExists=/etc/site", "AssertPathExists=/etc/site is not met"),
        ("DynamicUser=yes\nWorkingDirectory=/srv/secret", "a dynamic user has no execute permission for /srv/secret"),
        ("LogsDirectory=site\nStandardOutput=append:/var/log/site/out", "/var/log/site does not exist"),
    ]:
        # systemd quotes a path with a space when it lists the drop-ins.
        beta.copy_text(f"{UNITS}/nginx.service.d/more settings.conf", f"[Service]\n{setting}\n")
        beta.succeed("systemctl daemon-reload")
        t.assertIn(fault, beta.fail("hotspare doctor --start"))
    expect_fault("/var/log/site does not exist")
    beta.copy_text(f"{UNITS}/logs.service", "[Service]\nType=oneshot\nExecStart=mkdir -p /var/log/site\n")
    beta.copy_text(f"{UNITS}/nginx.service.d/logs.conf", "[Unit]\nWants=logs.service\nAfter=logs.service\n")
    beta.succeed("systemctl daemon-reload", "hotspare doctor --start")  # an earlier unit creates the directory
    beta.succeed(f"rm {UNITS}/nginx.service.d/logs.conf", "systemctl daemon-reload")
    beta.succeed("mkdir /var/log/site", "hotspare doctor --start")
    wait_until_ok()

with subtest("a required service keeps crashing"):
    set_helper("Requires", "false\\nRestart=on-failure\\nRestartSec=5")
    beta.succeed("systemctl start --no-block helper.service")
    expect_fault("helper.service")
    beta.succeed("systemctl stop helper.service")

with subtest("the start check runs at boot, and is repeated after a repair"):
    beta.succeed("mkdir -p /etc/systemd/system/nginx.service.d")
    beta.succeed("printf '[Service]\\nEnvironmentFile=/etc/site\\n' > /etc/systemd/system/nginx.service.d/site.conf")
    beta.crash()
    expect_fault("beta is unreachable")
    alpha.succeed("systemd-run -q --unit=waiter sh -c 'until hotspare status --check; do sleep 0.1; done'")
    beta.start()
    expect_fault("/etc/site does not exist")
    alpha.require_unit_state("waiter.service")  # it has never seen OK
    beta.succeed("touch /etc/site")
    wait_until_ok()

with subtest("/run is full"):
    beta.succeed("systemctl stop hotspare-health", "mount -o remount,size=$(($(df --output=used -k /run | tail -n 1) + 512))k /run")
    beta.fail("cat /dev/zero > /run/full")
    expect_fault("cannot write to /run/hotspare: No space")
    beta.succeed("rm /run/full", "mount -o remount,size=256m /run")
    wait_until_ok()

with subtest("systemd hangs"):
    os.kill(beta.leader, signal.SIGSTOP)
    try:
        expect_fault("systemd does not respond")
    finally:
        os.kill(beta.leader, signal.SIGCONT)
    wait_until_ok()

with subtest("a fault that the running service does not notice counts before and after a switchover"):
    alpha.succeed("echo nonsense > /etc/nginx/conf.d/broken.conf", "systemctl start hotspare-doctor.service")
    beta.wait_until_succeeds("(hotspare status || true) | grep 'reason: nginx.service: cannot start'")
    alpha.succeed("hotspare switchover")
    alpha.fail("hotspare status")
    expect_fault("alpha: nginx.service: cannot start")
    # Until alpha's next report, beta has the one that alpha sent as primary.
    beta.wait_until_succeeds("""(hotspare status --json || true) | jq -e '.. | objects | select(.name == "alpha") | .reasons[]? | select(.cause == "unhealthy")'""")
    for node in (beta, alpha):
        screen = node.fail(switchover_on_terminal(r"printf '\003'"))
        t.assertRegex(screen, r"(?s)alpha is unhealthy: nginx.service: cannot start.*Ctrl-C to cancel")
        t.assertNotIn("primary", screen)
    beta.require_unit_state("nginx.service")

with subtest("a script that inherits a terminal needs no answer"):
    screen = alpha.succeed(switchover_on_terminal("rm /etc/nginx/conf.d/broken.conf"))
    t.assertRegex(screen, r"(?s)Ctrl-C to cancel.*this node is primary")
    wait_until_ok()
    alpha.succeed("hotspare switchover")
    wait_until_ok()

beta.crash()
alpha.wait_for_unit("cluster-up.service", timeout=60)
