# Groups go where they had better be: apart from each other, beside the one that they follow, and the important one where there is room for one.
# lab-unhealthy: no node has room for a further group
import base64
import time

GROUPS = """
group "red" { candidates "alpha" "beta" "witness"; apart; hold-down "2s"; unit "red.service"; }
group "green" { candidates "alpha" "beta" "witness"; apart; hold-down "2s"; unit "green.service"; }
group "log" { candidates "alpha" "beta"; follows "default"; hold-down "2s"; unit "log.service"; }
group "vital" { candidates "beta" "witness"; priority 10; hold-down "2s"; unit "vital.service"; }
"""
NAMES = ("default", "red", "green", "log", "vital")


def runs(**wanted: str) -> None:
    """Each group is led there, soon, and the unit runs nowhere else."""
    for name, place in wanted.items():
        unit = "nginx" if name == "default" else name
        machines[[node.name for node in machines].index(place)].wait_until_succeeds(f"systemctl is-active {unit}.service")
    for name, place in wanted.items():
        for node in machines[:3]:
            if node.is_up() and node.name != place:
                node.fail(f"systemctl is-active {'nginx' if name == 'default' else name}.service")


machines = [alpha, beta, witness]
start_all()
for node in machines:
    node.wait_for_unit("multi-user.target")
    for unit in NAMES[1:]:
        node.succeed(f"printf '[Service]\\nExecStart=sleep infinity\\n' > /etc/systemd/system/{unit}.service")
    node.succeed(f"echo {base64.b64encode(GROUPS.encode()).decode()} | base64 -d >> /etc/hotspare/cluster.kdl")
    node.succeed("sed -i 's/^node \"witness\"/& room=1/' /etc/hotspare/cluster.kdl; hotspare check")
for node in (alpha, beta):
    node.succeed("hotspare apply")
witness.succeed("hotspare apply; systemctl enable --now hotspare-leased")

with subtest("those that keep apart have a machine each, and one runs beside the one that it follows"):
    witness.wait_until_succeeds("systemctl is-active red green | grep -x active")
    # Which of these two came first is chance.
    spread, beside = ("red", "green") if witness.execute("systemctl is-active red")[0] == 0 else ("green", "red")
    runs(default="alpha", log="alpha", vital="beta", **{spread: "witness", beside: "beta"})

with subtest("it follows when that one moves"):
    beta.wait_until_succeeds("hotspare switchover default")
    runs(default="beta", log="beta", vital="beta", **{spread: "witness", beside: "alpha"})

with subtest("what would happen is told before"):
    alpha.wait_until_succeeds("hotspare status --json | jq -e 'all(.answers[]; any(.nodes[]; .condition == \"leads\"))'")  # the last moves are reported
    said = alpha.succeed("hotspare what-if lost beta")
    for line in ("default: alpha would take over", "log: alpha would take over", "vital: witness would take over", f"{spread}: would be displaced by a higher-priority group and move to alpha"):
        assert line in said, said

with subtest("nothing makes room for it while the cluster is paused"):
    alpha.succeed("hotspare pause")
    beta.crash()
    started = witness.succeed(f"systemctl show -P MainPID {spread}.service")
    time.sleep(10)
    assert witness.succeed(f"systemctl show -P MainPID {spread}.service") == started
    witness.fail("systemctl is-active vital.service")

with subtest("and it happens: the important group gets the only place that is left for it"):
    witness.succeed(f"echo 'ExecStop=sleep 2' >> /etc/systemd/system/{spread}.service; systemctl daemon-reload")
    alpha.succeed("hotspare resume")
    runs(default="alpha", log="alpha", vital="witness", red="alpha", green="alpha")
    order = witness.succeed(f"journalctl -o cat | grep -oE '^(Stopped {spread}|Started vital)' | tail -n 2").splitlines()
    t.assertEqual(order, [f"Stopped {spread}", "Started vital"])

with subtest("when the machine is back they spread again"):
    beta.start()
    runs(default="alpha", log="alpha", vital="witness", red="beta", green="beta")

with subtest("a lower limit stops nothing that runs"):
    pids = alpha.succeed("systemctl show -P MainPID nginx log")
    for node in machines:
        node.succeed("sed -i 's/^node \"alpha\"/& room=1/' /etc/hotspare/cluster.kdl")
    for node in (beta, alpha):
        node.succeed("hotspare apply")
    time.sleep(5)
    assert alpha.succeed("systemctl show -P MainPID nginx log") == pids
    runs(default="alpha", log="alpha")
