# On NixOS, a blank disk becomes a new volume only when every other candidate has reported that it has no data.
# lab-slow: yes
from fixtures.convergence import notices, wait_for, wait_until_settled
from fixtures.nixos_steps import LONG_LEASE, switch_command, wait_until_healthy

DISK = "/var/lib/data.img"
SIZE = 16 << 20
VOLUME = '{ services.hotspare.groups.default.volumes.data = { backing = "/var/lib/data.img"; frontend = "socket"; create = true; }; }'
MORE = '{ services.hotspare.groups.default.volumes.more = { backing = "/var/lib/more.img"; frontend = "socket"; create = true; port = 7410; }; }'
nodes = (witness, alpha, beta)

keys = testbed.generate_keys()
systems, extended = (testbed.store.build_documented_flake(keys, [LONG_LEASE, VOLUME, module]) for module in ("{ }", MORE))
testbed.install(systems)
for name in ("alpha", "beta"):
    disk = testbed.machines[name].root / DISK.lstrip("/")
    disk.parent.mkdir(parents=True, exist_ok=True)
    disk.write_bytes(bytes(SIZE))


def assert_alpha_waits(reason):
    wait_for(reason, lambda: any(reason in text for text in notices(alpha)), alpha, timeout=60)
    alpha.succeed(f"sleep 3; cmp -n {SIZE} {DISK} /dev/zero")
    alpha.fail("hotspare status")


with subtest("the first candidate waits for the second, but its boot and its switch do not"):
    witness.start()
    alpha.start()
    alpha.wait_for_unit("multi-user.target")
    alpha.succeed(switch_command(systems["alpha"]))
    assert_alpha_waits("waits for beta")

with subtest("a first deployment needs no command"):
    beta.start()
    wait_until_healthy(alpha)
    wait_until_settled(alpha, beta)

with subtest("a reinstalled first candidate creates nothing, although the voters have lost the in-sync set"):
    for node in nodes:
        node.succeed("systemctl stop hotspare-arbiter; rm -r /var/lib/hotspare-arbiter/*")
    alpha.wait_until_succeeds("(hotspare status || true) | grep suspended")
    alpha.succeed(f"systemctl stop hotspare-replicate@data; rm -r {DISK} /var/lib/hotspare-{{replicate,gate}}/*; truncate -s {SIZE} {DISK}")
    for node in nodes:
        node.crash()
    for node in nodes:
        node.start()
    beta.wait_until_succeeds("hotspare-replicate status data --json | grep -E '\"consistent\": ?true'")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep '(quorum)'")
    assert_alpha_waits("beta has the data")

with subtest("a stopped replica does not count as blank"):
    beta.succeed("systemctl stop hotspare-replicate@data")
    assert_alpha_waits("beta has the data")

with subtest("it resyncs once an operator has chosen the other replica"):
    beta.succeed("hotspare volume create data --first --again; systemctl start hotspare-replicate@data")
    wait_until_healthy(beta)
    wait_until_settled(beta, alpha)

with subtest("a second volume joins the running group, and the standby takes over with its data"):
    for node in (alpha, beta):
        node.succeed(f"truncate -s {SIZE} /var/lib/more.img")
    beta.succeed("echo from-beta | dd of=/var/lib/more.img conv=notrunc,fsync")
    for node in nodes:
        node.succeed(switch_command(extended[node.name]), timeout=90)
    beta.wait_for_unit("hotspare-volume@more.service", timeout=60)
    wait_until_settled(beta, alpha, timeout=60)
    beta.crash()
    alpha.wait_for_unit("cluster-up.service", timeout=30)
    alpha.require_unit_state("hotspare-volume@more.service")
    t.assertEqual(alpha.succeed("head -n 1 /var/lib/more.img"), "from-beta\n")
