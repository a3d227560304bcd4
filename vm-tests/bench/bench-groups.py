# A hundred groups (or up to MANY=199) on one of three nodes: how long until all run, what that costs at rest, and how long a group with a client is out when the node dies.
# Prints figures, and fails if a group doesn't come back.
import base64
import json
import os
import time

GROUPS, REST = int(os.environ.get("MANY", "100")), 20
made = "".join(f'group "g{n}" {{ candidates "alpha" "beta"; unit "s@{n}.service"; }}\n' for n in range(GROUPS))
everywhere = (alpha, beta, witness)


def running(node) -> int:
    return int(node.succeed("systemctl list-units --state=active --plain --no-legend 's@*' | wc -l", timeout=60))


def all_run(node, within: int) -> float:
    began = time.monotonic()
    while (there := running(node)) < GROUPS:
        assert time.monotonic() - began < within, f"{there} of {GROUPS} groups run on {node.name} after {within} s"
        time.sleep(1)
    return time.monotonic() - began


def used(node) -> dict[str, int]:
    """Microseconds of processor time, by unit."""
    folders = [folder for top in node.cgroup.rglob("hotspare.slice") for folder in top.glob("*.service")] + list(node.cgroup.rglob("init.scope"))
    return {folder.stem: int((folder / "cpu.stat").read_text().split()[1]) for folder in folders}


start_all()
for node in everywhere:
    node.wait_for_unit("multi-user.target")
    node.copy_text("/etc/systemd/system/s@.service", "[Service]\nExecStart=sleep infinity\n")
    node.succeed(f"echo {base64.b64encode(made.encode()).decode()} | base64 -d >> /etc/hotspare/cluster.kdl; hotspare check")
alpha.wait_for_unit("cluster-up.service")
beta.succeed("hotspare apply", timeout=400)
alpha.succeed("hotspare apply", timeout=400)
witness.succeed("systemctl restart hotspare-arbiter hotspare-heartbeat")
log.info(f"all run after {all_run(alpha, 120):.0f} s")
# So many groups can exceed the outage budget, which is what this measures.
beta.wait_until_succeeds("(hotspare status --json || true) | jq -e 'all(.answers[]; any(.nodes[]; .condition == \"ready\"))'", timeout=400)
for node in everywhere:  # the start check of the new groups may still be running
    node.wait_until_succeeds('test -z "$(systemctl list-jobs --no-legend)"', timeout=400)
before = [used(node) for node in everywhere]
time.sleep(REST)
for node, then in zip(everywhere, before, strict=True):
    shares = {unit: (now - then.get(unit, 0)) / REST / 1e4 for unit, now in used(node).items()}
    log.info(f"{node.name} at rest: " + ", ".join(f"{unit} {share:.1f} %" for unit, share in shares.items() if share >= 0.1) + " of a core")
alpha.succeed("systemctl is-active nginx")
client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")
alpha.crash()
log.info(f"all run on beta {all_run(beta, 120):.0f} s after the power cut")
beta.wait_until_succeeds("systemctl is-active cluster-up.service", timeout=120)
time.sleep(1)
client.succeed("systemctl stop watcher")
log.info(f"the client was without an answer for {json.loads(client.succeed('cat /tmp/seen'))['outage_ms'] / 1000:.1f} s")
