# A cluster of the first release, made by hand as its README said, becomes one of today's packages while a client asks: nothing moves, and the role
# can be moved afterwards with all that was written to its volume.
# lab-stock: trixie
# lab-first: yes
import json
import shutil

import first
from packages import build, built, install
from volumes import WRITER, acknowledged, create_copies, nothing_is_lost, wait_equal, wait_writes

CONFIG = """cluster "demo"
node "alpha" key="{alpha}" {{ link "192.0.2.1"; }}
node "beta" key="{beta}" {{ link "192.0.2.2"; }}
node "witness" key="{witness}" {{ link "192.0.2.4"; }}
group "default" {{
    candidates "alpha" "beta"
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
nodes = (alpha, beta, witness)
new = build("0.2.0")
for node in nodes:
    first.install(node)
    shutil.copy2(built() / "examples/lab-volume", node.root / "usr/bin")
    (node.root / "etc/systemd/system/writer.service").write_text(WRITER)
start_all()
keys = {node.name: node.succeed("hotspare keygen 2>/dev/null").strip() for node in nodes}
for node in nodes:
    node.copy_text("/etc/hotspare/cluster.kdl", CONFIG.format(**keys))
    node.succeed("systemd-sysusers; journalctl --update-catalog; systemctl reload dbus; systemctl daemon-reload; systemctl disable --now nginx || true")
for node in nodes:
    node.succeed("systemctl enable --now hotspare-arbiter hotspare-heartbeat")
for node in (alpha, beta):
    node.succeed("truncate -s 64M /var/lib/data.img")
create_copies(alpha, beta)
for node in (alpha, beta):
    node.succeed("systemctl enable --now hotspare-leased")
alpha.wait_until_succeeds("(hotspare status -v 2>/dev/null || hotspare status) | grep 'beta (ready)'", timeout=90)
client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x alpha")
client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")

with subtest("each node gets the packages, the primary last: nothing moves"):
    for node in (witness, beta, alpha):
        install(node, new, "hotspare_*.deb ./hotspare-monitor_*.deb ./hotspare-volumes_*.deb")
        wait_equal(alpha, beta, ready=False)
        wait_writes(alpha)
        if node is not alpha:  # which has its first release still, and says nothing of itself to the new ones
            node.wait_until_succeeds("(script -qec 'hotspare status' /dev/null || true) | grep 'default runs on alpha'")
        alpha.wait_until_succeeds("(hotspare status -v 2>/dev/null || hotspare status) | grep 'votes       alpha, beta, witness (quorum)'")
    alpha.wait_until_succeeds("(hotspare status -v 2>/dev/null || hotspare status) | grep 'beta (ready)'")
    client.succeed("systemctl stop watcher")
    t.assertEqual(json.loads(client.succeed("cat /tmp/seen"))["turns"], ["alpha"])

with subtest("and the role moves with the new programs"):
    alpha.succeed("hotspare switchover")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    nothing_is_lost(beta, acknowledged(alpha))
    wait_equal(beta, alpha)
    beta.succeed("hotspare volume verify data", "hotspare doctor")
