# Whole hosts of the nixpkgs in $NIXPKGS keep thirteen services running through switchovers, a switch, a rollback, reboots and a power cut.
# alpha has scripted networking and dhcpcd, beta has NetworkManager, and the witness has networkd and nftables.
# lab-packages: network-manager iptables libfile-slurp-perl libjson-perl libnbd-bin fuse3 e2fsprogs rsync
# lab-nixpkgs: yes
# lab-slow: yes
from data_site import DEVICE_FILES
from fixtures.nixos_steps import switch_command
from machine import until
from machines.nixos_hosts import REAL, RealHosts

SERVICES = """caddy forgejo grafana home-assistant immich-server immich-machine-learning jellyfin postgresql prometheus redis-immich traefik
uptime-kuma vaultwarden""".split()
UNITS = " ".join(SERVICES)
NODES = (witness, beta, alpha)
NUMBERS = {"alpha": 1, "beta": 2, "witness": 4}
MANAGERS = {"alpha": "network-addresses-eth1 dhcpcd firewall", "beta": "NetworkManager firewall", "witness": "systemd-networkd nftables"}

keys = testbed.generate_keys()
hosts = RealHosts(testbed.store, testbed.debian)
nix_keys = "".join(f'{name} = "{key}"; ' for name, key in keys.items())
first, second = (hosts.build(f"import {REAL}/popular-services.nix {{ keys = {{ {nix_keys}}}; generation = {n}; }}", list(keys)) for n in (1, 2))
testbed.install(first)
# Containers get the volume's device from nbdfuse.
for name in ("alpha", "beta"):
    for path, text in DEVICE_FILES.items():
        file = testbed.machines[name].root / path.replace("etc/", "usr/local/lib/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text.replace("[Service]", "[Service]\nEnvironment=PATH=/usr/sbin:/usr/bin"))


def assert_serves(primary):
    """Waits until every service runs on `primary` and the cluster is healthy."""
    primary.wait_until_succeeds(f"[ $(systemctl is-active {UNITS} | grep -cx active) = {len(SERVICES)} ]")
    primary.succeed("hotspare status --wait 90s")
    (beta if primary is alpha else alpha).fail(f"systemctl is-active {UNITS}")
    client.wait_until_succeeds("ping -c1 -W1 192.0.2.100 && ping -c1 -W1 192.0.2.101", timeout=10)


def find_primary():
    """Returns the candidate that has got the lease after a cold start, which depends on how fast each has booted."""
    primary = until(lambda: next((node for node in (alpha, beta) if node.execute("systemctl is-active jellyfin")[0] == 0), None), 240, pause=1)
    assert primary, "no candidate has started the services"
    return primary


def assert_no_failed_units():
    for node in NODES:
        t.assertEqual(node.succeed("systemctl list-units --failed --no-legend"), "", node.name)
        node.fail("journalctl -b -o cat | grep 'ordering cycle'")


def histories(primary):
    """Returns what each server has recorded on the volume."""
    found = {}
    for line in primary.succeed("find /var/lib -maxdepth 4 -name '*.history' -exec grep -H . {} +").splitlines():
        file, event = line.split(":")
        found.setdefault(file, []).append(event)
    return found


def leases():
    return [node.succeed("systemctl show -P InvocationID cluster-lease cluster-lease@slow") for node in NODES]


with subtest("the hosts boot, and their own units configure the network"):
    for node in NODES:
        node.start()
    for node in NODES:
        for unit in MANAGERS[node.name].split():
            node.wait_for_unit(unit)
    first_primary = find_primary()
    assert_serves(first_primary)
    if first_primary is beta:
        beta.succeed("hotspare switchover")
        assert_serves(alpha)
    assert_no_failed_units()

with subtest("twelve switchovers stop and start every server in order"):
    before = histories(alpha)
    t.assertGreaterEqual(len(before), len(SERVICES) - 1, list(before))  # Immich's machine learning has only a cache
    for old, new in [(alpha, beta), (beta, alpha)] * 6:
        old.succeed("hotspare switchover")
        assert_serves(new)
    round_trip = ["stop alpha", "start beta", "stop beta", "start alpha"]
    t.assertEqual(histories(alpha), {file: lines + round_trip * 6 for file, lines in before.items()})

for action, systems in (("a switch", second), ("a rollback", first)):
    with subtest(f"{action} that changes the network, the firewall and four services causes no failover"):
        held, before = leases(), histories(alpha)
        for node in NODES:
            node.succeed(switch_command(systems[node.name]))
        assert_serves(alpha)
        t.assertEqual(leases(), held)
        changed = {file.split("/")[3] for file, lines in histories(alpha).items() if lines != before[file]}
        t.assertLessEqual({"immich", "postgresql", "vaultwarden"}, changed)
        t.assertNotIn("jellyfin", changed)
        assert_no_failed_units()

primary = alpha
for node in (witness, alpha, beta):
    with subtest(f"a reboot of {node.name} keeps its addresses until a slow service has stopped"):
        if node.execute("systemctl is-active slow")[0]:
            node.succeed(f"hotspare switchover slow --to {node.name}")
        before = histories(primary)
        node.reboot()
        addresses = node.succeed("cat /var/log/addresses-at-stop")
        for network in ("192.0.2", "198.51.100"):
            t.assertIn(f"{network}.{NUMBERS[node.name]}/24", addresses)
        added = []
        if node is primary:
            primary = beta if node is alpha else alpha
            added = [f"stop {node.name}", f"start {primary.name}"]
        assert_serves(primary)
        t.assertEqual(histories(primary), {file: lines + added for file, lines in before.items()})

with subtest("the standby takes over after a power cut"):
    before = histories(alpha)
    alpha.crash()
    beta.wait_for_unit("immich-server.service")
    alpha.start()
    assert_serves(beta)
    t.assertEqual(histories(beta), {file: [*lines, "start beta"] for file, lines in before.items()})

with subtest("the cluster returns after a shutdown of all nodes"):
    before = histories(beta)
    for node in (alpha, beta, witness):
        node.shutdown()
    for node in NODES:
        node.start()
    primary = find_primary()
    assert_serves(primary)
    t.assertEqual(histories(primary), {file: [*lines, "stop beta", f"start {primary.name}"] for file, lines in before.items()})
    assert_no_failed_units()
