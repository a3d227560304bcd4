# The PostgreSQL example in docs/nixos.md creates its volume and loses no committed row in a power cut, a switch, a rollback or a disk replacement.
# lab-machines: alpha beta
# lab-packages: rsync
from database import COMMITS
from fixtures.nixos_steps import switch_without_failover, wait_until_healthy
from machines.nixos_store import documented

# A directory from tmpfiles and a service with DynamicUser=, both on volumes.
EXTRAS = """{ config, lib, ... }: {
  systemd.tmpfiles.rules = lib.optional config.services.postgresql.enable "d /var/lib/postgresql/dumps 0700 postgres postgres";
  systemd.services.notes = {
    script = "echo $HOSTNAME >> /var/lib/notes/hosts; sync /var/lib/notes/hosts; exec sleep infinity";
    serviceConfig = { DynamicUser = true; StateDirectory = "notes"; };
  };
  services.hotspare.groups.default = {
    outageBudget = "15s"; # one slow processor runs initdb and two initial syncs
    services = [ "notes.service" ];
    volumes.notes = { backing = "/dev/vdc"; port = 7410; create = true; mount.path = "/var/lib/private/notes"; };
  };
}"""
keys = testbed.generate_keys()
modules = [documented("postgresql.nix"), EXTRAS]
first = testbed.store.build_documented_flake(keys, modules)
testbed.store.update_package()
second = testbed.store.build_documented_flake(keys, [*modules, "{ services.postgresql.settings.max_connections = 42; }"])
testbed.install(first)


def query(node, statement):
    return node.succeed(f'runuser -u postgres -- psql -Atc "{statement}"').strip()


def assert_no_row_is_lost(node):
    """Waits for new commits, then checks that every acknowledged row is on this node."""
    last = "tail -n 1 /var/lib/acknowledged"
    rows = int(client.succeed(last)) + 20
    client.wait_until_succeeds(f"test $({last}) -gt {rows}")
    t.assertEqual(query(node, f"select count(*) from t where n <= {rows}"), str(rows))
    t.assertEqual(node.succeed("stat -c '%U %a' /var/lib/postgresql{,/dumps}"), "postgres 750\npostgres 700\n")
    node.log(f"all {rows} acknowledged rows are present")


with subtest("blank disks become volumes, and a client commits rows"):
    start_all()
    wait_until_healthy(alpha, timeout=180)
    query(alpha, "alter user postgres password 'test'")
    client.copy_text("/root/commits", COMMITS)
    client.succeed("echo 0 > /var/lib/acknowledged; systemd-run -q --unit=commits -E PGPASSWORD=test bash /root/commits")
    assert_no_row_is_lost(alpha)

with subtest("the standby takes over after a power cut"):
    alpha.crash()
    beta.wait_for_unit("cluster-up.service")
    assert_no_row_is_lost(beta)
    t.assertEqual(beta.wait_until_succeeds("grep -B 1 beta /var/lib/notes/hosts"), "alpha\nbeta\n")
    alpha.start()
    alpha.wait_for_unit("cluster-standby.target")
    wait_until_healthy(beta)

for name, systems, connections in (("a switch", second, "42"), ("a rollback", first, "100"), ("a switch without changes", first, "100")):
    with subtest(f"{name} causes no failover"):
        switch_without_failover(systems, beta, witness, alpha)
        assert_no_row_is_lost(beta)
        t.assertEqual(query(beta, "show max_connections"), connections)

with subtest("a blank replacement disk in the first candidate is resynced, not formatted"):
    alpha.crash()
    disk = testbed.machines["alpha"].disks[1]
    disk.write_bytes(bytes(disk.stat().st_size))
    alpha.start()
    alpha.wait_until_succeeds("hotspare volume status data && hotspare status", timeout=180)
    wait_until_healthy(beta)
    beta.succeed("hotspare switchover")
    assert_no_row_is_lost(alpha)
