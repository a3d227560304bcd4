# An idle node costs at most a tenth more than with the latest release. 100 groups take at most five times the CPU time
# and three times the packets of one.
# TIME (20 s) sets the duration of each measurement.
# lab-config: outage-budget "6s"
# lab-spares: old-alpha old-beta old-witness
# lab-release: 0.7.0
import os
import re
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

import first
from cluster import NGINX, Cluster
from nspawn import Nspawn, sh
from releases import commit_of

RELEASE = "0.7.0"
SECONDS = int(os.environ.get("TIME") or 20)
GROUPS = 100
OLD_HOSTS = {"1": "5", "2": "6", "4": "7", "100": "101"}


class Cost(NamedTuple):
    cpu: float
    packets: float
    memory: float


def configure_twin(node: Nspawn, twin: Nspawn) -> str:
    """Gives `twin` the release and the services of `node`. Returns its public key."""
    first.remove_files(twin, first.current(twin))
    first.replace_files(twin, first.made(commit_of(RELEASE)))
    wants = node.root / "etc/systemd/system/multi-user.target.wants"
    Cluster.enable(twin, *(unit.name for unit in wants.iterdir() if unit.name.startswith(("hotspare", "nginx"))))
    site = twin.root / "etc/nginx/sites-enabled/default"
    site.unlink()
    site.write_text(NGINX)
    return sh(str(twin.root / "usr/bin/hotspare"), "keygen", "--out", str(twin.root / "etc/hotspare/node.key")).strip()


def cpu_usec(node: Nspawn) -> Counter[str]:
    """Counts all of hotspare's units, with those of all groups under one name."""
    used: Counter[str] = Counter()
    for unit in node.cgroup.rglob("*.service"):
        if unit.name.startswith(("hotspare", "cluster-", "vip-claim")):
            used[re.sub(r"@.*|-g\d+", "", unit.stem)] += cgroup_usec(unit)
    return used


def cgroup_usec(cgroup: Path) -> int:
    return int((cgroup / "cpu.stat").read_text().split()[1])


def packets_sent(node: Nspawn) -> int:
    rows = map(str.split, Path(f"/proc/{node.leader}/net/dev").read_text().splitlines())
    return sum(int(row[10]) for row in rows if row[0].startswith("eth"))


def memory_mb(node: Nspawn) -> float:
    processes = (path.read_text() for path in Path(f"/proc/{node.leader}/root/proc").glob("[0-9]*/status"))
    return sum(int(text.split("RssAnon:")[1].split()[0]) for text in processes if text.split()[1].startswith(("hotspare", "vip-claim"))) / 1000


def measure(title: str, nodes: list[Nspawn]) -> dict[Nspawn, Cost]:
    for node in nodes:
        node.wait_until_succeeds('test -z "$(systemctl list-jobs --no-legend)"', timeout=400)
    time.sleep(10)  # announcements and confirming scans end

    before = {node: (cpu_usec(node), cgroup_usec(node.cgroup), packets_sent(node)) for node in nodes}
    time.sleep(SECONDS)
    costs = {}
    for node, (units, machine, packets) in before.items():
        shares = {unit: usec / SECONDS / 1e4 for unit, usec in (cpu_usec(node) - units).most_common()}
        whole = (cgroup_usec(node.cgroup) - machine) / SECONDS / 1e4
        cost = costs[node] = Cost(sum(shares.values()), (packets_sent(node) - packets) / SECONDS, memory_mb(node))
        print(f"{title}, {node.name}: {cost.cpu:.3f} % of a core (whole machine {whole:.2f}), {cost.packets:.0f} packets/s, {cost.memory:.1f} MB")
        print("   ", ", ".join(f"{unit} {share:.3f}" for unit, share in shares.items()), flush=True)
    return costs


def add_groups() -> None:
    more = "".join(f'group "g{n}" {{ candidates "alpha" "beta"; outage-budget "6s"; unit "s@{n}.service"; }}\n' for n in range(1, GROUPS))
    for node in (alpha, beta, witness):
        node.copy_text("/etc/systemd/system/s@.service", "[Service]\nExecStart=sleep infinity\n")
        node.copy_text("/root/more", more)
        node.succeed("cat /root/more >> /etc/hotspare/cluster.kdl")
    for node in (alpha, witness, beta):
        node.succeed("hotspare apply", timeout=400)
        log.info(f"{node.name} has applied the configuration")
    alpha.wait_until_succeeds(f"test $(systemctl list-units --state=active --plain --no-legend 's@*' | wc -l) = {GROUPS - 1}", timeout=300)


# Both clusters run at the same time, so that the load of the host affects them equally.
by_name = {node.name: node for node in machines}
pairs = {role: (node, by_name[f"old-{node.name}"]) for role, node in (("primary", alpha), ("standby", beta), ("witness", witness))}
text = (alpha.root / "etc/hotspare/cluster.kdl").read_text()
text = re.sub(r'([.:])(1|2|4|100)(?=["/])', lambda match: match[1] + OLD_HOSTS[match[2]], text)
for node, twin in pairs.values():
    text = re.sub(f'node "{node.name}" key="[^"]*"', f'node "{node.name}" key="{configure_twin(node, twin)}"', text)
for _, twin in pairs.values():
    (twin.root / "etc/hotspare/cluster.kdl").write_text('defaults "0.7"\n' + re.sub('"(alpha|beta|witness)"', r'"old-\1"', text))
start_all()
for node in pairs["primary"]:
    node.wait_for_unit("cluster-up.service", timeout=120)
    node.wait_until_succeeds("hotspare status", timeout=120)
one = measure("1 group", [node for pair in pairs.values() for node in pair])
add_groups()
many = measure(f"{GROUPS} groups", [alpha, beta, witness])

ratios = [
    (f"CPU time of the primary, to {RELEASE}", one[alpha].cpu / one[by_name["old-alpha"]].cpu, 1.1),
    *((f"memory of the {role}, to {RELEASE}", one[node].memory / one[twin].memory, 1.1) for role, (node, twin) in pairs.items()),
    (f"CPU time of {GROUPS} groups, to one", many[alpha].cpu / one[alpha].cpu, 5),
    (f"packets of {GROUPS} groups, to one", many[alpha].packets / one[alpha].packets, 3),
]
for name, ratio, limit in ratios:
    print(f"{name}: {ratio:.2f} (at most {limit})", flush=True)
t.assertEqual([name for name, ratio, limit in ratios if ratio > limit], [])
