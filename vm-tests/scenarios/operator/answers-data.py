# While a copy is made equal, `hotspare status` says on every node how far it is, and `hotspare what-if` what would become of the data.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }
import json

from volumes import create_copies

SLOW = "table inet slow { chain in { type filter hook input priority 0; meta l4proto tcp meta length gt 1000 limit rate over 8 mbytes/second drop; }; }"

start_all()
for node in (alpha, beta):
    node.succeed("systemctl stop hotspare-replicate@data; truncate -s 256M /var/lib/data.img")
alpha.succeed("head -c 240M /dev/urandom | dd of=/var/lib/data.img conv=notrunc status=none")
beta.succeed(f"echo '{SLOW}' | nft -f -")
create_copies(alpha, beta)

with subtest("the second copy comes over a slow line"):
    for node in (alpha, beta, witness):
        line = "DEGRADED one replica in sync, resync at [0-9]+ %, [0-9.]+ (s|min|h) left: default runs on alpha"
        log.info(node.wait_until_succeeds(f"(hotspare status --check || true) | grep -E '{line}'", timeout=60).strip())
    (answer,) = json.loads(beta.succeed("hotspare status --json"))["answers"]
    assert answer["action"].startswith("wait for beta to resync"), answer
    beta.wait_until_succeeds(f"hotspare status --json | jq -e '.answers[0].catching_up.percent > {answer['catching_up']['percent']}'")
    assert "only alpha has all acknowledged writes" in witness.succeed("hotspare what-if lost alpha")
    assert "alpha would wait for its disk" in witness.succeed("hotspare what-if stalled alpha")

with subtest("it has everything"):
    beta.succeed("nft delete table inet slow")
    witness.wait_until_succeeds("hotspare status --check", timeout=90)
    beta.wait_until_succeeds("hotspare status --json | jq -e '.answers[0].catching_up == null'")
    said = witness.succeed("hotspare what-if stalled alpha")
    assert "beta would take over after 5." in said and "no acknowledged write would be lost" in said, said
