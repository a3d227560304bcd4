# `hotspare voters` hands each stage to a standalone witness, which afterwards accepts the candidates' file.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-spares: cloud gamma
# lab-config: outage-budget "8s"
# lab-slow: yes
import re

from packages import logins
from fixtures.watcher import start_watching, stop_watching

FILE = "/etc/hotspare/cluster.kdl"

(cloud.root / "usr/bin/lab-witness").replace(cloud.root / "usr/bin/hotspare")
start_all()
logins(alpha, beta, witness, cloud, gamma)
alpha.wait_until_succeeds("hotspare status", 60)
client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x alpha")
start_watching(client)

with subtest("it replaces a running witness"):
    cloud.succeed("setsid -f hotspare witness >>/var/log/witness.log 2>&1")
    output = alpha.succeed("hotspare voters alpha beta cloud", timeout=300)
    t.assertIn("witness has left the cluster", output)
    t.assertIn("the voters are now alpha, beta, cloud", output)
    t.assertNotIn("nginx.service", output, "the configuration is not printed")
    witness.fail(f"test -e {FILE}", "systemctl is-active hotspare-arbiter")
    alpha.fail(f"grep -E 'generation|previous-voters' {FILE}")
    alpha.succeed("hotspare status --wait")
    t.assertEqual(list(stop_watching(client)), ["alpha"])

with subtest("an edit is copied to it by hand"):
    text = alpha.succeed(f"cat {FILE}") + "// edited\n"
    for node in (alpha, beta, cloud):
        node.copy_text(FILE, text)
    for node in (alpha, beta):
        node.succeed("hotspare apply")
    cloud.wait_until_succeeds("grep edited /etc/hotspare/last-good")
    t.assertEqual(cloud.succeed("cat /etc/hotspare/last-good"), alpha.succeed("cat /etc/hotspare/last-good"))

with subtest("a new candidate's file has no record either"):
    alpha.succeed("hotspare add-node witness", timeout=120)
    t.assertEqual(witness.succeed(f"cat {FILE}"), alpha.succeed(f"cat {FILE}"))
    witness.fail(f"grep -E 'generation|previous-voters' {FILE}")
    alpha.succeed("hotspare status --wait", "hotspare remove-node witness", timeout=120)

with subtest("all voters can be standalone"):
    for node in (witness, gamma):
        node.succeed("rm -rf /etc/hotspare/* /var/lib/hotspare*/*; cp /usr/bin/lab-witness /usr/bin/hotspare; setsid -f hotspare witness >>/var/log/witness.log 2>&1")
    t.assertIn("the voters are now", alpha.succeed("hotspare voters cloud witness gamma", timeout=600))
    t.assertEqual(set(re.findall("alpha|beta|cloud|witness|gamma", beta.succeed("hotspare voters"))), {"cloud", "witness", "gamma"})

with subtest("the standby takes over with their votes"):
    beta.wait_until_succeeds("hotspare status", 60)
    alpha.crash()
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x beta")
