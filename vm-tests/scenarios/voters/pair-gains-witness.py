# A fence pair with a volume gains a witness while it runs, and keeps its epoch and its in-sync set.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; outage-budget "16s"
# lab-slow: yes
# lab-unhealthy: alpha's voter is stopped
import json

from packages import logins
from power import Power
from volumes import make_copies

FILE = "etc/hotspare/cluster.kdl"

with Power(alpha, beta) as power:
    power.install()
    text = power.configure((alpha.root / FILE).read_text())
    text = text.replace('group "default"', 'voters "alpha" "beta"\ngroup "default"')
    for node in (alpha, beta, witness):
        (node.root / FILE).write_text(text.replace('group "jobs" {', 'group "jobs" {\n    outage-budget "16s"'))
    make_copies(alpha, beta)
    start_all()
    for node in (alpha, beta):
        power.trust(node)
    logins(alpha, beta, witness)
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", 120)
    witness.succeed("systemctl reset-failed")

    alpha.succeed("hotspare voters alpha beta witness", timeout=300)

    reply = witness.succeed("echo '{\"recipient\":{},\"op\":\"voter-status\"}' | hotspare node 2>/dev/null")
    record = next(it for it in json.loads(json.loads(reply)["text"])["groups"] if it["name"] == "default")
    t.assertEqual((record["epoch"], sorted(record["copies"])), (1, ["alpha", "beta"]))
    t.assertEqual((alpha.lives, beta.lives), (1, 1))
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", 60)
    alpha.succeed("systemctl stop hotspare-arbiter; hotspare switchover")
    beta.wait_for_unit("cluster-up.service")
