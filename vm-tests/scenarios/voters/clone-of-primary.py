# A disk image of the primary boots at another address: it never serves, the primary keeps serving, and status names both addresses.
# lab-config: outage-budget "8s"
# lab-spares: gamma
# lab-slow: yes
from nspawn import sh

for node in (alpha, beta, witness):
    node.start()
alpha.wait_for_unit("cluster-up.service", timeout=90)
beta.wait_until_succeeds("hotspare status", timeout=90)
INVOCATION = "systemctl show --value -p InvocationID cluster-lease.service"
term = alpha.succeed(INVOCATION)

with subtest("the copy is refused and reported"):
    state = [str(path.relative_to(alpha.root)) for path in (alpha.root / "var/lib").glob("hotspare*")]
    for path in ["etc/hotspare", "etc/systemd/system", "etc/nginx", *state]:
        sh("cp", "-aT", "--remove-destination", str(alpha.root / path), str(gamma.root / path))
    gamma.start()
    for node in (beta, witness):
        words = node.wait_until_succeeds("(hotspare status || true) | grep -A2 'second machine'", timeout=60).split()
        for machine in (alpha, gamma):
            addresses = machine.succeed("ip -j address | jq -r '.[].addr_info[].local'").split()
            assert set(addresses) & {word.strip(".,;") for word in words}, words
    assert alpha.succeed(INVOCATION) == term

with subtest("the standby takes over, and the copy does not"):
    alpha.crash()
    beta.wait_for_unit("cluster-up.service", timeout=60)
    assert gamma.succeed("systemctl show --value -p ActiveEnterTimestampMonotonic cluster-lease.service").strip() == "0"

with subtest("the copy forms no majority with a voter that has never seen the original"):
    beta.block()
    witness.succeed("systemctl restart hotspare-arbiter")
    gamma.succeed("systemctl restart hotspare-leased hotspare-arbiter")
    witness.wait_until_succeeds("(hotspare status -v || true) | grep 'may be a copy of alpha'", timeout=60)
    # The lease and the witness's quarantine end well within this time.
    gamma.succeed("for _ in $(seq 125); do test ! -e /run/hotspare-gate/default.open; sleep 0.2; done")

with subtest("an operator declares that it is the node"):
    gamma.succeed("rm -f /var/lib/hotspare/machine /var/lib/hotspare-arbiter/*/machine")
    gamma.wait_for_file("/run/hotspare-gate/default.open", timeout=90)
