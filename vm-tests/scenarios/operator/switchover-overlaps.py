# A switchover reports its real result, and raises no false alarm, if it overlaps a change or a restart of a lease client.
# lab-slow: yes
from fixtures.hiccups import REPLACE_PROGRAM

CONFIG = "/etc/hotspare/cluster.kdl"
NODES = (alpha.root / CONFIG[1:]).read_text().split("group")[0]
GROUP = 'candidates "alpha" "beta"; outage-budget "6s"; address "192.0.2.100/24" interface="eth1"; unit "nginx.service"; unit "worker.service"'
WAIT = "sh -c 'while [ -e /run/hold-{} ]; do sleep 0.1; done'"
FILES = {
    CONFIG[1:]: f'{NODES}group "default" {{ {GROUP}; }}\n',
    "etc/systemd/system/nginx.service.d/hold.conf": f"[Service]\nTimeoutStopSec=60\nExecStartPre={WAIT.format('start')}\nExecStop={WAIT.format('stop')}\n",
    "etc/systemd/system/hotspare-leased.service.d/slow.conf": "[Service]\nExecStartPre=+sh -c '[ ! -e /run/slow-restart ] || sleep 3'\n",
    "etc/systemd/system/worker.service": f"[Service]\nExecStart=sleep infinity\nExecStop={WAIT.format('worker')}\n",
}


def begin(node, name, command):
    node.succeed(f"rm -f /run/{name}.*; systemd-run -q sh -c '{command} > /run/{name}.out 2>&1; echo $? > /run/{name}.status'")


def expect_success(node, name):
    status = node.wait_until_succeeds(f"grep . /run/{name}.status")
    t.assertEqual(status.strip(), "0", node.succeed(f"cat /run/{name}.out"))


def begin_slow_switchover(old, new):
    new.wait_until_succeeds("hotspare status")
    old.succeed("touch /run/hold-stop")
    begin(new, "switchover", "hotspare switchover")
    new.wait_until_succeeds(f"grep 'nginx.service.* to stop on {old.name}' /run/switchover.out")


def expect_switchover_to(new, requested_on):
    expect_success(requested_on, "switchover")
    t.assertEqual(client.succeed("curl -sf -m 5 vip/who").strip(), new.name)


for node in (alpha, beta, witness):
    for path, text in FILES.items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
alpha.wait_for_unit("cluster-up.service")

with subtest("a reload and a change wait for the switchover"):
    begin_slow_switchover(alpha, beta)
    alpha.succeed(REPLACE_PROGRAM, "systemctl kill -s HUP hotspare-leased")
    alpha.wait_until_succeeds("journalctl -u hotspare-leased | grep 'delaying the reload'")
    for node in (witness, alpha, beta):
        node.succeed(f"sed -i s/6s/7s/ {CONFIG}")
        begin(node, "apply", "hotspare apply")
    for node in (alpha, beta):
        node.wait_until_succeeds("grep 'waiting for default to finish its switchover' /run/apply.out")
    alpha.succeed("sleep 3; rm /run/hold-stop")  # longer than a shutdown would wait
    expect_switchover_to(beta, requested_on=beta)
    for node in (witness, alpha, beta):
        expect_success(node, "apply")
    alpha.succeed("journalctl -u hotspare-leased | grep 'handed over to beta.*an operator requested'")

with subtest("the successor's lease client restarts during the stop"):
    begin_slow_switchover(beta, alpha)
    alpha.succeed("systemctl restart hotspare-leased")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")
    beta.succeed("rm /run/hold-stop")
    expect_switchover_to(alpha, requested_on=alpha)

with subtest("the successor's lease client restarts during the start"):
    alpha.wait_until_succeeds("hotspare status")
    beta.succeed("touch /run/hold-start")
    begin(alpha, "switchover", "hotspare switchover")
    alpha.wait_until_succeeds("grep 'waiting for nginx.service on beta' /run/switchover.out")
    beta.succeed("systemctl restart hotspare-leased")
    alpha.fail("sleep 5; test -e /run/switchover.status")  # the command asks every second
    beta.succeed("rm /run/hold-start")
    expect_switchover_to(beta, requested_on=alpha)

with subtest("a change that the switchover interrupts is no fault"):
    alpha.wait_until_succeeds("hotspare status")
    beta.succeed("touch /run/hold-worker")
    for node in (witness, alpha, beta):
        node.succeed(f"""sed -i 's/ unit "worker.service";//' {CONFIG}; hotspare apply""")
    beta.wait_until_succeeds("systemctl show -P ActiveState worker | grep -x deactivating")
    begin(beta, "switchover", "hotspare switchover")
    beta.wait_until_fails("systemctl show -P ActiveState hotspare-converge@default | grep -x activating")
    beta.succeed("rm /run/hold-worker")
    expect_switchover_to(alpha, requested_on=beta)
    beta.wait_until_succeeds("hotspare status")
    beta.fail("journalctl | grep 'cannot apply the configuration'")

with subtest("the command's own lease client restarts slowly during the start"):
    beta.succeed("touch /run/hold-start")
    begin(alpha, "switchover", "hotspare switchover")
    alpha.wait_until_succeeds("grep 'waiting for nginx.service on beta' /run/switchover.out")
    alpha.succeed("touch /run/slow-restart", "systemctl restart hotspare-leased", "rm /run/slow-restart")
    beta.succeed("rm /run/hold-start")
    expect_switchover_to(beta, requested_on=alpha)

with subtest("a node's name in place of the group's gets a hint"):
    t.assertIn("hotspare switchover --to beta", alpha.fail("hotspare switchover beta 2>&1"))
