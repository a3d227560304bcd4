# A manual pair with a volume gains a witness while it runs, keeps its registers, and then fails over automatically.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }
# lab-slow: yes
import json

from manual_pair import configure, wait_for_status
from packages import logins
from volumes import make_copies

configure(alpha, beta, witness)
make_copies(alpha, beta)
start_all()
logins(alpha, beta, witness)
wait_for_status(alpha, "^OK .*manual failover", 120)
witness.succeed("systemctl reset-failed")

alpha.succeed("hotspare voters alpha beta witness", timeout=300)

reply = witness.succeed('echo \'{"recipient":{},"op":"voter-status"}\' | hotspare node 2>/dev/null')
record = next(it for it in json.loads(json.loads(reply)["text"])["groups"] if it["name"] == "default")
t.assertEqual((record["epoch"], sorted(record["copies"])), (1, ["alpha", "beta"]))
t.assertNotIn("failover", alpha.succeed("cat /etc/hotspare/cluster.kdl"))
wait_for_status(beta, "^OK .*can take over$")
alpha.crash()
beta.wait_for_unit("cluster-up.service")
