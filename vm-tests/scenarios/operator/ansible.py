# The playbook of integrations/ansible installs, changes, upgrades and removes a cluster, and a second run changes nothing.
# lab-stock: trixie ansible-core python3-apt
# lab-slow: yes
import re

from cluster import REPO
from packages import build, logins

NODES = (alpha, beta, witness)


def play(options=""):
    """Runs the playbook twice. Only the first run may change something."""
    for is_repeat in (False, True):
        output = witness.succeed(f"cd /root/play; LC_ALL=C.UTF-8 ansible-playbook -u root -i inventory.yml hotspare.yml {options} </dev/null 2>&1 | cat", timeout=600)
        changes = [int(it) for it in re.findall(r"changed=(\d+) +unreachable=0 +failed=0", output)]
        t.assertEqual([it > 0 for it in changes], [not is_repeat] * 3, output)


def offer(version):
    witness.succeed("rm -rf /root/play/packages; mkdir /root/play/packages")
    package = next(build(version).glob("hotspare_*.deb"))
    witness.copy_from_host(str(package), f"/root/play/packages/{package.name}")


def primary():
    return next(node for node in (alpha, beta) if node.execute("systemctl is-active cluster-primary.target")[0] == 0)


start_all()
logins(*NODES)
witness.succeed("mkdir /root/play")
for file in (REPO / "integrations/ansible").iterdir():
    witness.copy_from_host(str(file), f"/root/play/{file.name}")

with subtest("install"):
    offer("0.1.0")
    play()
    witness.succeed("curl -sf http://192.0.2.100/")
    t.assertEqual([node.execute("systemctl is-active nginx")[0] for node in (alpha, beta)].count(0), 1)
    node = primary()
    invocation = node.succeed("systemctl show -P InvocationID nginx")

with subtest("change"):
    witness.succeed("sed -i 's|192.0.2.100/24|&, 192.0.2.101/24|' /root/play/inventory.yml")
    play()
    witness.succeed("curl -sf http://192.0.2.101/")

with subtest("upgrade"):
    offer("0.2.0")
    play()
    t.assertEqual({it.succeed("dpkg-query -W -f '${Version}' hotspare")[:5] for it in NODES}, {"0.2.0"})
    t.assertEqual(node.succeed("systemctl show -P InvocationID nginx"), invocation)

with subtest("remove, and the service keeps its addresses through a reboot"):
    play("-e hotspare_state=absent")
    for it in NODES:
        it.succeed("test ! -e /usr/bin/hotspare")
    witness.succeed("curl -sf http://192.0.2.101/")
    node.shutdown()
    node.start()
    witness.wait_until_succeeds("ip neigh flush all; curl -sf -m 2 http://192.0.2.100/")
