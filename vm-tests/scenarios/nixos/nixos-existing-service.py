# A machine on which a service has run under an allocated ID joins a fresh standby that uses this number for another account.
# lab-packages: postgresql-17 mariadb-server mariadb-backup valkey-server libnbd-bin fuse3 e2fsprogs rsync
# lab-slow: yes
import os

from data_site import FILES
from fixtures.convergence import wait_until_settled
from fixtures.nixos_steps import LONG_LEASE, switch_command
from machines.nixos_store import REPO

SERVICE = "{ config, lib, ... }: { imports = [ ../notes.nix ]; services.notes.enable = lib.elem config.networking.hostName %s; }"
MEDIA = "{ users.groups.media = { }; }"
BEFORE = [SERVICE % '[ "alpha" ]', MEDIA, "{ lib, ... }: { services.hotspare.enable = lib.mkForce false; }"]
WITHOUT_MEDIA = [SERVICE % '[ "alpha" "beta" ]', MEDIA, '{ services.hotspare.groups.default = { modules = [ "notes" ]; volumes.data.size = "160MiB"; }; }']
ACCOUNTS = 'services.hotspare.groups.default.accounts = [ "media" ];'
AFTER = [*WITHOUT_MEDIA, f"{{ {ACCOUNTS} }}"]
OWNERS = "cd /var/lib/notes; stat -c '%n %U:%G %a' . hosts private program foreign shared"
# The entry of an ACL that lets a user read, as the kernel stores it.
ACL = "02000000 01000600ffffffff 02000400%s 04000000ffffffff 10000400ffffffff 20000000ffffffff"

keys = testbed.generate_keys()
(testbed.store.work / "flake").mkdir()
(testbed.store.work / "flake/notes.nix").write_text((REPO / "tests/nixos/notes.nix").read_text())
plain, without_media, cluster, renumbered = (
    testbed.store.build_documented_flake(keys, [LONG_LEASE, *modules])
    for modules in (BEFORE, WITHOUT_MEDIA, AFTER, [*AFTER, "{ users.users.notes.uid = 2001; }"])
)
testbed.install(plain)
# Containers get the volume's device from nbdfuse.
for name in ("alpha", "beta"):
    for path, text in FILES.items():
        file = testbed.machines[name].root / path.replace("etc/", "usr/local/lib/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text.replace("[Service]", "[Service]\nEnvironment=PATH=/usr/sbin:/usr/bin").replace("sed 's/", "sed '/^ *bind /d; s/"))


def acl_for(node):
    return bytes.fromhex(ACL % int(node.succeed("id -u notes")).to_bytes(4, "little").hex())


def assert_serves(node):
    node.wait_for_unit("notes.service")
    node.succeed("mountpoint /var/lib/notes", "runuser -u notes -- cat /var/lib/notes/{private,foreign}")
    t.assertEqual(node.succeed(OWNERS), owners)
    node.succeed("hotspare status --wait 60s", timeout=90)


with subtest("the service has run on alpha, and beta has given its numbers to another account"):
    for node in (witness, alpha, beta):
        node.start()
    alpha.wait_for_unit("notes.service")
    uid, gid = (int(alpha.succeed(f"id -{flag} notes")) for flag in "ug")
    beta.succeed(f"PATH=$PATH:/usr/sbin; groupadd -o -g {gid} other; useradd -o -u {uid} -g other other")
    alpha.succeed("cd /var/lib/notes; install -m 600 -o notes -g notes hosts private; install -m 2750 -g notes hosts program; install -m 600 hosts foreign")
    os.setxattr(testbed.machines["alpha"].root / "var/lib/notes/foreign", "system.posix_acl_access", acl_for(alpha))
    alpha.succeed("cd /var/lib/notes; install -m 640 -g media hosts shared")
    t.assertNotEqual(alpha.succeed("getent group media"), beta.succeed("getent group media"))
    owners = alpha.succeed(OWNERS)

with subtest("the files of a group that each machine has numbered differently are not imported as they are"):
    t.assertIn(ACCOUNTS, alpha.fail(switch_command(without_media["alpha"])))
    alpha.wait_for_unit("notes.service")

with subtest("a rollback before the import finds the files as they were"):
    alpha.succeed(switch_command(cluster["alpha"]))
    alpha.succeed(switch_command(plain["alpha"]))
    t.assertEqual(alpha.succeed(OWNERS), owners)
    alpha.crash()
    alpha.start()
    alpha.wait_for_unit("notes.service")
    t.assertEqual(int(alpha.succeed("id -u notes")), uid)

with subtest("one deployment imports the data"):
    for node in (alpha, witness, beta):
        node.succeed(switch_command(cluster[node.name]))
    alpha.wait_until_succeeds("mountpoint /var/lib/notes", timeout=90)
    wait_until_settled(alpha, beta, timeout=90)
    assert_serves(alpha)
    t.assertEqual(int(alpha.succeed("id -u notes")), uid)
    t.assertNotEqual(int(beta.succeed("id -u notes")), uid)

with subtest("each node sees the same owners, also of the files that the other has made"):
    for old, new in ((alpha, beta), (beta, alpha)):
        old.succeed(f"runuser -u notes -- touch /var/lib/notes/{old.name}", "hotspare switchover")
        assert_serves(new)
        t.assertEqual(new.succeed(f"stat -c %U:%G /var/lib/notes/{old.name}").strip(), "notes:notes")

with subtest("that also holds after a power cut of both"):
    for node in (beta, alpha):
        node.crash()
    for node in (alpha, beta):
        node.start()
    alpha.succeed("hotspare status --wait 90s", timeout=120)
    assert_serves(alpha if alpha.execute("mountpoint /var/lib/notes")[0] == 0 else beta)

with subtest("another ID for the data on the volume is refused"):
    for node in (alpha, beta):
        t.assertIn(f"users.users.notes.uid = {int(beta.succeed('id -u notes'))};", node.fail(switch_command(renumbered[node.name])))

with subtest("an account that has files on the volume cannot leave the group"):
    primary = alpha if alpha.execute("mountpoint /var/lib/notes")[0] == 0 else beta
    t.assertIn(ACCOUNTS, primary.fail(switch_command(without_media[primary.name])))
    assert_serves(primary)
