# Naming a NixOS module moves its existing data and its database to a volume, and a rollback past hotspare leaves working machines.
# lab-packages: postgresql-17 mariadb-server mariadb-backup valkey-server libnbd-bin fuse3 e2fsprogs rsync
# lab-slow: yes
# lab-unhealthy: both candidates have rolled back past hotspare
from data_site import FILES
from fixtures.convergence import wait_until_settled
from fixtures.nixos_steps import LONG_LEASE, switch_command, switch_without_failover
from machines.nixos_store import REPO

GROUP = """{ config, lib, ... }: {
  imports = [ ../notes.nix ];
  services.notes.enable = lib.mkDefault (config.networking.hostName != "witness");
  services.hotspare.groups.default = {
    modules = [ "notes" ];
    volumes.data = { backing = "/var/lib/data.img"; create = true; };
  };
}"""
WITHOUT_HOTSPARE = "{ lib, ... }: { services.hotspare.enable = lib.mkForce false; }"
IMPORT = '{ services.hotspare.groups.default.importFrom = "alpha"; }'
CHANGED_SETUP = """{
  services.notes = { enable = true; settings.theme = "dark"; };
  users.users.guest = { isSystemUser = true; uid = 2000; group = "notes"; home = "/var/lib/notes/guest"; createHome = true; };
}"""
MORE_STATE = '{ services.hotspare.groups.default = { state.notes = [ "/srv/uploads" ]; }; }'
WITHOUT_MODULES = "{ lib, ... }: { services.hotspare.groups.default.modules = lib.mkForce [ ]; }"

keys = testbed.generate_keys()
(testbed.store.work / "flake").mkdir()
(testbed.store.work / "flake/notes.nix").write_text((REPO / "tests/nixos/notes.nix").read_text())
plain, first, changed, grown, emptied = (
    testbed.store.build_documented_flake(keys, [LONG_LEASE, GROUP, module])
    for module in (WITHOUT_HOTSPARE, IMPORT, CHANGED_SETUP, MORE_STATE, WITHOUT_MODULES)
)
testbed.install(plain)
# Containers get the volume's device from nbdfuse.
for name in ("alpha", "beta"):
    for path, text in FILES.items():
        file = testbed.machines[name].root / path.replace("etc/", "usr/local/lib/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text.replace("[Service]", "[Service]\nEnvironment=PATH=/usr/sbin:/usr/bin").replace("sed 's/", "sed '/^ *bind /d; s/"))


def query(node, statement):
    return node.succeed(f'runuser -u postgres -- psql -Atqc "{statement}"').split()


def assert_serves(node, rows):
    node.wait_for_unit("notes.service")
    node.wait_for_unit("notes-index.timer")
    node.succeed("systemctl start notes-index")
    t.assertEqual(query(node, "select n from t"), rows)
    t.assertEqual(node.succeed("stat -c %U /var/lib/notes{,/hosts}").split(), ["notes", "notes"])


with subtest("both candidates run the service on local data"):
    for node in (witness, alpha, beta):
        node.start()
    for node in (alpha, beta):
        node.wait_for_unit("notes.service")
        node.succeed("truncate -s 160M /var/lib/data.img")
        query(node, f"create table t as select '{node.name}' as n")
        assert_serves(node, [node.name])

with subtest("the group starts with alpha's data, and the witness needs no service"):
    for node in (witness, alpha, beta):
        node.succeed(switch_command(first[node.name]))
    alpha.wait_until_succeeds("mountpoint /var/lib/postgresql")
    wait_until_settled(alpha, beta, timeout=90)
    assert_serves(alpha, ["alpha"])
    query(alpha, "insert into t values ('replicated')")
    beta.wait_until_fails("systemctl is-active notes postgresql notes-index.timer")
    t.assertIn(alpha.succeed("cat /run/hotspare/digest"), witness.wait_until_succeeds("hotspare status --json"))

with subtest("a switch that changes only the setup unit restarts the service on the primary alone"):
    switch_without_failover(changed, alpha, witness, beta)
    alpha.require_unit_state("notes.service")
    for node in (beta, witness):
        node.fail("systemctl is-active notes postgresql notes-index.timer")

with subtest("that switch has added an account whose home is below a protected mount point"):
    beta.succeed("id guest")
    t.assertIn("not permitted", beta.fail("touch /var/lib/notes/guest/new"))

with subtest("a further directory joins the running group"):
    switch_without_failover(grown, alpha, witness, beta)
    alpha.wait_until_succeeds("mountpoint /srv/uploads")
    wait_until_settled(alpha, beta)

with subtest("a service does not leave its group for the outdated local data"):
    t.assertIn("the data of /var/lib/notes is in /var/lib/notes on the volume data", beta.fail(switch_command(emptied["beta"])))

with subtest("the files and the database move together"):
    alpha.succeed("hotspare switchover")
    assert_serves(beta, ["alpha", "replicated"])
    t.assertEqual(beta.succeed("cat /var/lib/notes-index/hosts").split(), ["alpha", "alpha", "beta"])
    t.assertIn("not permitted", alpha.fail("touch /var/lib/notes/new"))

with subtest("booting or switching to a generation without hotspare returns to the local data, once the units are released"):
    alpha.succeed(f"ln -sfT {plain['alpha']} /nix/var/nix/profiles/system")
    alpha.crash()
    alpha.start()
    beta.succeed(switch_command(plain["beta"]))
    for node in (alpha, beta):
        node.wait_for_unit("multi-user.target")
        node.fail("systemctl is-active notes postgresql")
        node.succeed("rm /etc/systemd/system.control/*.d/50-hotspare-removed.conf; systemctl daemon-reload; systemctl start {multi-user,timers}.target")
        assert_serves(node, [node.name])
        node.wait_until_fails("find /etc/systemd/system.control -type l | grep .")

with subtest("the cluster's data can still be read from the backing"):
    beta.succeed("mount /var/lib/data.img /mnt; grep -x beta /mnt/var/lib/notes/hosts; umount /mnt")
