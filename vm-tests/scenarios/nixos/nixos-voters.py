# One deployment replaces a dead witness, while the primary keeps its lease and its client's writes.
# lab-packages: libnbd-bin fuse3 e2fsprogs procps rsync
# lab-spares: cloud
# lab-slow: yes
import time

from fixtures.convergence import invocations
from fixtures.nixos_edits import FEATURES, Site
from fixtures.nixos_steps import switch_command

site = Site(testbed, alpha, beta, witness, client)
keys = site.keys | testbed.generate_keys(names=("cloud",))
HOSTS = {"alpha": 1, "beta": 2, "cloud": 5}
nodes = " ".join(f'{name} = {{ key = "{keys[name]}"; links = [ "192.0.2.{host}" ]; }};' for name, host in HOSTS.items())
FEATURES["cloud"] = f"""services.hotspare.nodes = lib.mkForce {{ {nodes} }};
    imports = map (name: {{ services.${{name}}.enable = lib.mkIf (config.networking.hostName == "cloud") (lib.mkForce false); }}) [ "nginx" "wiki" ];"""
before = frozenset({"data", "wiki"})
after = before | {"cloud"}
site.start(before)
site.keys = {name: keys[name] for name in HOSTS}
testbed.install({"cloud": site.build(after)["cloud"]})
gate = invocations(alpha, "cluster-lease.service", "wiki.service")


def wait_for_voters(text, *machines):
    for node in machines:
        node.wait_until_succeeds(f"hotspare voters | grep -x 'voters: {text}'", timeout=200)


with subtest("a rollback cancels a change that waits for its new voter"):
    site.switch(after, alpha, beta)
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'waiting for cloud'", timeout=30)
    site.switch(before, alpha, beta)
    wait_for_voters("alpha, beta, witness (generation 0)", alpha, beta)
    site.wait_until_in_effect(60)

with subtest("a dead witness is replaced, with the primary first"):
    witness.crash()
    site.switch(after, alpha)
    cloud.start()
    time.sleep(15)
    site.switch(after, beta)
    alpha.succeed("hotspare status --wait", timeout=320)
    wait_for_voters("alpha, beta, cloud (generation 1)", alpha, beta, cloud)
    site.wait_until_in_effect(60)
    t.assertEqual(invocations(alpha, "cluster-lease.service", "wiki.service"), gate)

with subtest("the same generation can be switched to again, and booted"):
    site.switch(after, alpha, beta, cloud)
    for node in (cloud, beta):
        node.shutdown()
        node.start()
        alpha.wait_until_succeeds("hotspare status", timeout=90)
        wait_for_voters("alpha, beta, cloud (generation 1)", node)
    t.assertEqual(invocations(alpha, "cluster-lease.service", "wiki.service"), gate)

with subtest("the standby takes over with the new witness, while the former one runs"):
    witness.start()
    alpha.crash()
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x beta")
    alpha.start()
    beta.wait_until_succeeds("hotspare status", timeout=120)
    site.wait_until_in_effect(60)

with subtest("a rollback of one node keeps its vote, and changes nothing else"):
    gate = invocations(beta, "cluster-lease.service", "wiki.service")
    alpha.succeed(switch_command(site.build(before)["alpha"]))
    time.sleep(20)
    wait_for_voters("alpha, beta, cloud (generation 1)", beta, cloud)
    site.switch(after, alpha)
    beta.succeed("hotspare status --wait", timeout=320)
    t.assertEqual(invocations(beta, "cluster-lease.service", "wiki.service"), gate)
