# Idle CPU time and private memory of hotspare's daemons grow by at most a tenth over the last release. TIME (60 s) sets the duration.
# lab-spares: old-alpha old-beta old-witness
# lab-release: 0.3.0
import os
import re
import time
from pathlib import Path

import first
from cluster import NGINX, Cluster
from nspawn import Nspawn, sh
from releases import commit_of

RELEASE = "0.3.0"
SECONDS = int(os.environ.get("TIME") or 60)
LIMIT = 1.1
OLD_HOSTS = {"1": "5", "2": "6", "4": "7", "100": "101"}


def configure_twin(node: Nspawn, twin: Nspawn) -> str:
    """Gives `twin` the release and the services of `node`. Returns its public key."""
    first.replace_files(twin, first.made(commit_of(RELEASE)))
    wants = node.root / "etc/systemd/system/multi-user.target.wants"
    Cluster.enable(twin, *(unit.name for unit in wants.iterdir() if unit.name.startswith(("hotspare", "nginx"))))
    site = twin.root / "etc/nginx/sites-enabled/default"
    site.unlink()
    site.write_text(NGINX)
    return sh(str(twin.root / "usr/bin/hotspare"), "keygen", "--out", str(twin.root / "etc/hotspare/node.key")).strip()


def daemons(node: Nspawn) -> list[Path]:
    names = Path(f"/proc/{node.leader}/root/proc").glob("[0-9]*/comm")
    return [path.parent for path in names if path.read_text().startswith(("hotspare", "vip-claim"))]


def cpu_ns(daemon: Path) -> int:
    return sum(int(path.read_text().split()[0]) for path in daemon.glob("task/*/schedstat"))


def machine_cpu_ns(node: Nspawn) -> int:
    """Includes systemd and short-lived processes."""
    return int((node.cgroup / "cpu.stat").read_text().split()[1]) * 1000


def memory_mb(daemon: Path) -> float:
    return int((daemon / "status").read_text().split("RssAnon:")[1].split()[0]) / 1000


# Both clusters run at the same time, so that the load of the host affects them equally.
by_name = {node.name: node for node in machines}
pairs = {role: (node, by_name[f"old-{node.name}"]) for role, node in (("primary", alpha), ("standby", beta), ("witness", witness))}
text = (alpha.root / "etc/hotspare/cluster.kdl").read_text()
text = re.sub(r'([.:])(1|2|4|100)(?=["/])', lambda match: match[1] + OLD_HOSTS[match[2]], text)
for node, twin in pairs.values():
    text = re.sub(f'node "{node.name}" key="[^"]*"', f'node "{node.name}" key="{configure_twin(node, twin)}"', text)
for _, twin in pairs.values():
    (twin.root / "etc/hotspare/cluster.kdl").write_text(re.sub('"(alpha|beta|witness)"', r'"old-\1"', text))
start_all()
for node in pairs["primary"]:
    node.wait_for_unit("cluster-up.service", timeout=120)
    node.wait_until_succeeds("hotspare status", timeout=120)
time.sleep(15)  # the announcements of the addresses end

running = {node: daemons(node) for pair in pairs.values() for node in pair}
before = {daemon: cpu_ns(daemon) for found in running.values() for daemon in found}
machines_before = {node: machine_cpu_ns(node) for node in running}
time.sleep(SECONDS)
shares = {daemon: (cpu_ns(daemon) - start) / SECONDS / 1e7 for daemon, start in before.items()}
machine_shares = {node: (machine_cpu_ns(node) - start) / SECONDS / 1e7 for node, start in machines_before.items()}

exceeded = []
for role, pair in pairs.items():
    for node, build in zip(pair, ("current", RELEASE), strict=True):
        for daemon in running[node]:
            print(f"{role}, {build}, {(daemon / 'comm').read_text().strip()}: {shares[daemon]:.3f} % of a core, {memory_mb(daemon):.1f} MB")
    print(f"{role}, whole machine: current {machine_shares[pair[0]]:.2f}, {RELEASE} {machine_shares[pair[1]]:.2f} % of a core")
    for unit, measure in (("% of a core", shares.__getitem__), ("MB of private memory", memory_mb)):
        current, released = (sum(map(measure, running[node])) for node in pair)
        line = f"{role}, all daemons: current {current:.2f}, {RELEASE} {released:.2f} {unit}, ratio {current / released:.2f}"
        print(line, flush=True)
        if current > released * LIMIT:
            exceeded.append(line)
t.assertEqual(exceeded, [])
