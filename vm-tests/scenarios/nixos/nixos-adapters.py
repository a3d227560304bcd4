# The three adapters work with the database modules of the nixpkgs in $NIXPKGS, and a rollback past hotspare leaves writable databases.
# lab-packages: postgresql-17 mariadb-server mariadb-backup valkey-server libnbd-bin fuse3 e2fsprogs rsync
# lab-nixpkgs: yes
# lab-slow: yes
# lab-unhealthy: hotspare has been removed from both candidates
from fixtures.nixos_steps import LONG_LEASE, switch_command

DATABASES = """{ config, lib, modulesPath, pkgs, ... }:
let
  enable = config.networking.hostName != "witness";
  initialScript = pkgs.writeText "initial.sql" "create database once;";
in {
  imports = [ "${modulesPath}/databases.nix" ];
  networking.firewall.allowedTCPPorts = [ 3306 5432 6379 ];
  services.postgresql = { inherit enable initialScript; ensureDatabases = [ "shop" ]; ensureUsers = [ { name = "shop"; ensureDBOwnership = true; } ]; };
  services.mysql = { inherit enable initialScript; ensureDatabases = [ "shop" ]; ensureUsers = [ { name = "shop"; ensurePermissions."shop.*" = "ALL"; } ]; };
  services.redis.servers.shop = { inherit enable; port = 6379; bind = null; appendOnly = true; requirePass = "test"; };
  services.hotspare.groups = lib.mapAttrs (adapter: service: {
    candidates = [ "alpha" "beta" ];
    outageBudget = "15s";
    replica = { inherit adapter service; first = "alpha"; };
  }) { postgresql = "postgresql.service"; mariadb = "mysql.service"; valkey = "redis-shop.service"; };
}"""
ADDED = '{ services.postgresql.ensureDatabases = [ "added" ]; services.mysql.ensureDatabases = [ "added" ]; }'
WITHOUT_HOTSPARE = "{ lib, ... }: { services.hotspare.enable = lib.mkForce false; }"
GROUPS = ("postgresql", "mariadb", "valkey")

testbed.store.use_real_databases()
keys = testbed.generate_keys()
first, added, plain = (testbed.store.build_documented_flake(keys, [LONG_LEASE, DATABASES, module]) for module in ("{ }", ADDED, WITHOUT_HOTSPARE))
testbed.install(first)


def sql(node, database, statement):
    return node.succeed(f"runuser -u postgres -- psql -Atq {database} -c '{statement}'", f"mariadb -N {database} -e '{statement}'").split()


def write(node, count):
    """Adds a row to each database, which must then have `count` rows."""
    t.assertEqual(sql(node, "shop", "insert into t values (1); select count(*) from t"), [str(count)] * 2)
    t.assertEqual(node.succeed("valkey-cli --no-auth-warning -a test incr rows").strip(), str(count))


def wait_until_replicated(primary):
    for group in GROUPS:
        primary.wait_for_unit(f"cluster-up@{group}.service")
    primary.wait_until_succeeds("hotspare status", timeout=150)


with subtest("the primary creates the declared databases"):
    for node in (witness, alpha, beta):
        node.start()
    for node in (alpha, beta):
        node.succeed("systemctl start mysql || ! journalctl -u mysql -n 30 -o cat")
    wait_until_replicated(alpha)
    sql(alpha, "shop", "create table t (n int)")
    t.assertEqual(sql(alpha, "once", "select 1"), ["1", "1"])
    write(alpha, 1)

with subtest("a switch adds a database without restarting a server"):
    servers = "systemctl show -P InvocationID postgresql mysql"
    for node in (beta, alpha):
        before = node.succeed(servers)
        node.succeed(switch_command(added[node.name]))
        t.assertEqual(node.succeed(servers), before)
    sql(alpha, "added", "create table t (n int)")

with subtest("the standby takes over after a power cut, and the former primary follows it"):
    alpha.crash()
    for group in GROUPS:
        beta.wait_for_unit(f"cluster-up@{group}.service")
    write(beta, 2)
    t.assertEqual(sql(beta, "added", "select count(*) from t"), ["0", "0"])
    alpha.start()
    wait_until_replicated(beta)

with subtest("without hotspare, both nodes have writable databases with all rows"):
    for node in (alpha, beta):
        node.succeed(switch_command(plain[node.name]))
        node.fail("valkey-cli -e --no-auth-warning -a test incr rows")
        node.succeed("rm /etc/systemd/system.control/*.d/50-hotspare-removed.conf; systemctl daemon-reload; systemctl start multi-user.target hotspare-release")
        write(node, 3)
