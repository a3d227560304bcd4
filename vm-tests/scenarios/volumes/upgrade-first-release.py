# A cluster of the first release, installed by hand, refuses the packages while it runs. After a full stop, it opens with every acknowledged write.
# lab-stock: trixie
# lab-release: 0.1.0
# lab-slow: yes
import shutil

import first
from fixtures.upgrade import assert_refused, stop_cluster
from packages import build, built, install
from releases import commit_of
from volumes import WRITER, acknowledged, create_copies, nothing_is_lost, wait_equal, wait_writes

CONFIG = """cluster "demo"
node "alpha" key="{alpha}" {{ link "192.0.2.1"; }}
node "beta" key="{beta}" {{ link "192.0.2.2"; }}
node "witness" key="{witness}" {{ link "192.0.2.4"; }}
group "default" {{
    candidates "alpha" "beta"
    outage-budget "10s"
    volume "data" {{
        backing "/var/lib/data.img"
        backing "/var/lib/data.img" node="beta" metadata="/var/lib/hotspare-replicate/data.metadata"
        frontend "socket"
    }}
    unit "writer.service"
    unit "nginx.service"
    address "192.0.2.100/24" interface="eth1"
}}
"""
NAMES = "hotspare_*.deb ./hotspare-monitor_*.deb ./hotspare-volumes_*.deb"
nodes = (alpha, beta, witness)
new = build("1.0")

with subtest("the release writes to a volume"):
    for node in nodes:
        shutil.copytree(first.made(commit_of("0.1.0")), node.root, symlinks=True, dirs_exist_ok=True)
        shutil.copy2(built() / "examples/lab-volume", node.root / "usr/bin")
        (node.root / "etc/systemd/system/writer.service").write_text(WRITER)
    start_all()
    keys = {node.name: node.succeed("hotspare keygen 2>/dev/null").strip() for node in nodes}
    for node in nodes:
        node.copy_text("/etc/hotspare/cluster.kdl", CONFIG.format(**keys))
        node.succeed("systemd-sysusers; systemctl reload dbus; systemctl daemon-reload; systemctl disable --now nginx")
        node.succeed("systemctl enable --now hotspare-arbiter hotspare-heartbeat")
    for node in (alpha, beta):
        node.succeed("truncate -s 64M /var/lib/data.img")
    create_copies(alpha, beta)
    for node in (alpha, beta):
        node.succeed("systemctl enable --now hotspare-leased")
    alpha.wait_until_succeeds("hotspare status | grep 'beta (ready)'", timeout=90)
    wait_writes(alpha)

with subtest("a running node refuses"):
    assert_refused(beta, new, NAMES, "Upgrade with a full stop")
    wait_writes(alpha)

with subtest("each stopped node is upgraded, and stays stopped"):
    stop_cluster(*nodes)
    written = acknowledged(alpha)
    for node in nodes:
        install(node, new, NAMES)
        node.fail("pgrep '^hotspare'")

with subtest("the cluster starts with all of its data, and hands over"):
    for node in nodes:
        node.succeed("systemctl start hotspare.target")
    name = client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who", timeout=90).strip()
    primary, standby = (alpha, beta) if name == "alpha" else (beta, alpha)
    nothing_is_lost(primary, written)
    wait_equal(primary, standby)
    wait_writes(primary)
    primary.succeed("hotspare switchover")
    client.wait_until_succeeds(f"curl -sf --max-time 1 http://vip/who | grep -x {standby.name}")
    nothing_is_lost(standby, acknowledged(primary))
    wait_equal(standby, primary)
    standby.succeed("hotspare volume verify data")
