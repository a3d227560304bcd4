# One deployment changes the links or removes a volume in any order of the nodes, and a change that needs a stopped group is refused by every candidate.
# lab-packages: libnbd-bin fuse3 e2fsprogs procps rsync
# lab-slow: yes
import time

from fixtures.convergence import invocations, wait_for
from fixtures.nixos_edits import FEATURES, Site
from fixtures.nixos_steps import switch_command

HOSTS = {"alpha": 1, "beta": 2, "witness": 4}


def links(*networks):
    def addresses(host):
        return " ".join(f'"{network}.{host}"' for network in networks)

    return " ".join(f"services.hotspare.nodes.{name}.links = lib.mkForce [ {addresses(host)} ];" for name, host in HOSTS.items())


FEATURES.update(
    second=links("192.0.2", "198.51.100"),
    moved=links("198.51.100"),
    later=links("203.0.113"),
    misspelt=links("203.0.114"),
    port="services.hotspare.port = 7500;",
)
base = frozenset({"data", "wiki", "blank"})
site = Site(testbed, alpha, beta, witness, client)
site.start(base)
gate = invocations(alpha, "cluster-lease.service", "wiki.service")


def wait_for_commit():
    for node in site.candidates:
        wait_for("committed", lambda node=node: node.execute("test -e /var/lib/hotspare-keep/previous")[0] != 0, node, 60)


def add_address(node):
    node.succeed(f"ip address add 203.0.113.{HOSTS[node.name]}/24 dev eth1")


with subtest("a second link, on all nodes at once"):
    site.deploy(base | {"second"}, "together")

with subtest("the first link goes, on the primary last"):
    site.deploy(base | {"moved"}, "last")
    wait_for_commit()

with subtest("the primary goes first, while the others lack their new addresses"):
    site.build(base | {"later"})
    for node in (alpha, beta, witness):
        add_address(node)
        site.switch(base | {"later"}, node)
        time.sleep(25 if node is alpha else 0)
    site.wait_until_in_effect(60)
    wait_for_commit()

with subtest("the old networks are no longer needed"):
    for node in (alpha, beta, witness):
        node.succeed(f"ip address del 198.51.100.{HOSTS[node.name]}/24 dev eth2")
    time.sleep(10)
    site.wait_until_in_effect(30)

with subtest("a misspelt network is reported, and costs no failover"):
    site.switch(base | {"misspelt"}, alpha, beta, witness)
    time.sleep(30)
    t.assertIn("203.0.114.1 is not assigned", alpha.execute("hotspare status 2>&1")[1])
    site.switch(base | {"later"}, alpha, beta, witness)
    site.wait_until_in_effect(60)
    wait_for_commit()

with subtest("the standby refuses what the primary refuses"):
    systems = site.build(base | {"later", "port"})
    for node in (beta, alpha):
        t.assertIn("cluster port", node.fail(switch_command(systems[node.name]) + " 2>&1"))
    site.wait_until_in_effect(10)

with subtest("a volume leaves, and the standby that is first stays in sync"):
    site.deploy((base | {"later"}) - {"blank"}, "last")
    for node in site.candidates:
        node.succeed("test -s /var/lib/hotspare-replicate/media.img")
        node.fail("systemctl is-active hotspare-replicate@media")
t.assertEqual(invocations(alpha, "cluster-lease.service", "wiki.service"), gate)

with subtest("the last volume leaves with its service, and returns with its data"):
    site.deploy(frozenset({"later"}), "first")
    for node in site.candidates:
        node.fail("systemctl is-active hotspare-replicate@data")
    site.deploy(frozenset({"later", "data", "wiki"}), "together")
