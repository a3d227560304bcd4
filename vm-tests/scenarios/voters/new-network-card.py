# A machine with a new MAC address rejoins by itself, while a copy of a running machine stays out (M5).
# lab-config: outage-budget "12s"
# lab-spares: gamma
# lab-slow: yes
# lab-unhealthy: a copy of the witness runs
from nspawn import sh


def change_card(machine, name):
    """Containers have no permanent MAC addresses, so the record gets one. It has no link, as behind NAT."""
    for record in (machine.root / "var/lib").glob("hotspare*/**/machine"):
        record.write_text(f"node {name}\nboot 1\nmac 00:00:5e:00:53:01\n")


for node in (alpha, beta, witness):
    node.start()
beta.wait_until_succeeds("hotspare status", timeout=120)

with subtest("the former primary rejoins with a new card, and can take over"):
    alpha.crash()
    change_card(alpha, "alpha")
    alpha.start()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'may be a copy of alpha'", timeout=60)
    alpha.wait_until_succeeds("grep ^link /var/lib/hotspare/machine", timeout=120)
    beta.wait_until_succeeds("hotspare status", timeout=60)
    beta.succeed("hotspare switchover --to alpha")

with subtest("a copy of the running witness is not accepted"):
    for path in ("etc/hotspare", "etc/systemd/system", "var/lib/hotspare-arbiter"):
        sh("cp", "-aT", "--remove-destination", str(witness.root / path), str(gamma.root / path))
    change_card(gamma, "witness")
    gamma.start()
    beta.wait_until_succeeds("(hotspare status || true) | grep 'second machine'", timeout=60)
    gamma.succeed("for _ in $(seq 80); do grep -q ^mac /var/lib/hotspare-arbiter/lab/machine; sleep 1; done", timeout=120)
