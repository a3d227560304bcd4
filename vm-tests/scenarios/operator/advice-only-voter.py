# The advice that status prints leads back to OK after the only voter has failed, and after it is gone for good.
# lab-config: outage-budget "6s"
# lab-slow: yes
import re

from fixtures.advice import wait_for_action

FILE = "/etc/hotspare/cluster.kdl"


def start_voter() -> None:
    witness.start()
    for node in (alpha, beta):
        node.succeed("ip neigh flush all")  # a container gets new hardware addresses at each start


def wait_for_ok() -> int:
    """Waits until status is OK and clients are served, and returns the epoch."""
    alpha.wait_until_succeeds("hotspare status", timeout=180)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who", timeout=60)
    return int(alpha.succeed("hotspare status --json | jq .groups[0].epoch"))


text = (alpha.root / FILE[1:]).read_text() + 'voters "witness"\n'
for node in (alpha, beta, witness):
    (node.root / FILE[1:]).write_text(text)
start_all()
wait_for_ok()

with subtest("the only voter returns"):
    witness.crash()
    wait_for_action(alpha, "check the power and network of witness, and run")
    start_voter()
    epoch = wait_for_ok()

with subtest("the only voter is gone for good, and the procedure that status names replaces it"):
    witness.succeed("systemctl stop hotspare-arbiter hotspare-heartbeat")
    witness.succeed("rm -rf /etc/hotspare/* /var/lib/hotspare/* /var/lib/hotspare-arbiter/* /var/lib/hotspare-keep/*; sync -f /etc")
    witness.crash()
    wait_for_action(alpha, 'follow "The only voter is lost" in troubleshooting.md')
    t.assertIn("no voter would remain", alpha.fail("hotspare force --yes --lost witness --reason 'permanently lost' 2>&1"))
    start_voter()
    key = witness.succeed("hotspare keygen 2>/dev/null").strip()
    text = re.sub(r'node "witness" key="[^"]+"', f'node "witness" key="{key}"', text)
    text += 'forced count=1 reason="the only voter was lost"\n'
    for node in (alpha, beta, witness):
        node.copy_text(FILE, text)
        node.succeed("hotspare apply")
    witness.succeed("systemctl enable --now hotspare.target hotspare-arbiter")
    t.assertGreater(wait_for_ok(), epoch)
