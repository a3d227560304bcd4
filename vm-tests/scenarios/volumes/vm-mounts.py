# Debian's PostgreSQL, enabled as shipped, on a volume: a standby does not wait for the device, the bare mount point refuses writes,
# the services stop with their mount and never start on another, and a damaged file system is refused and then repaired in maintenance mode.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; mount "/var/lib/postgresql" type="ext4"; }; unit "postgresql@17-main.service"; outage-budget "15s"; hold-down "1s"
# lab-unhealthy: hotspare is removed from both candidates
from cluster import REPO
from volumes import create_copies, wait_equal

DATA, DEVICE, SLOW = "/var/lib/postgresql", "/dev/hotspare/data", 180

alpha.fill_data("true", DATA)
for node in (alpha, beta):
    (node.root / "etc/postgresql/17/main/start.conf").write_text("auto\n")
    (node.root / "etc/tmpfiles.d/archive.conf").write_text(f"d {DATA}/archive 0700 postgres postgres\n")
for node in (witness, alpha, beta):
    node.start()

with subtest("RequiresMountsFor= delays neither the boot nor a package's restart of the service"):
    for node in (alpha, beta):
        node.wait_for_unit("multi-user.target", timeout=60)
        node.succeed("systemctl is-active postgresql", "timeout 30 systemctl restart postgresql postgresql@17-main")
        node.fail("pg_isready")
        node.succeed("systemctl stop hotspare-replicate@data")
create_copies(alpha, beta)
alpha.wait_for_unit("cluster-up.service", timeout=SLOW)
wait_equal(alpha, beta, timeout=SLOW)

with subtest("tmpfiles.d applies to the mounted volume"):
    t.assertEqual(alpha.succeed(f"findmnt -no SOURCE {DATA}"), alpha.succeed(f"readlink -f {DEVICE}"))
    t.assertEqual(alpha.succeed(f"stat -c %U {DATA}/archive").strip(), "postgres")

with subtest("the services stop when the mount disappears, and no write lands under the mount point"):
    alpha.succeed(f"pg_isready; umount --lazy {DATA}")
    alpha.wait_until_succeeds("! pgrep -x postgres && ! systemctl is-active nginx")
    for node in (alpha, beta):
        for name in ("new", "17/new", "17/main/PG_VERSION"):
            assert "Operation not permitted" in node.fail(f"(echo x >> {DATA}/{name}) 2>&1")

with subtest("a package script can change its data directory on the standby"):
    beta.succeed("mkdir -p /root/package/DEBIAN")
    beta.copy_text("/root/package/DEBIAN/control", "Package: shop\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: test\n")
    beta.copy_text("/root/package/DEBIAN/postinst", f"#!/bin/sh\nchown -R postgres {DATA}\n")
    beta.succeed("chmod 755 /root/package/DEBIAN/postinst; dpkg -b /root/package; dpkg -i /root/package.deb")
    beta.fail(f"touch {DATA}/new")

with subtest("maintenance mode exposes the device alone, and a damaged file system is not mounted"):
    assert DEVICE in alpha.succeed("hotspare volume repair --yes")
    alpha.succeed("systemctl start postgresql@17-main")
    alpha.fail(f"findmnt {DATA}", "pg_isready", "ip address | grep 192.0.2.100")
    beta.wait_until_succeeds("(! hotspare status) | grep 'maintenance mode'")
    alpha.succeed(f"debugfs -w -R 'unlink archive' {DEVICE}; debugfs -w -R 'ssv state 2' {DEVICE}")
    alpha.fail("hotspare volume repair --done", f"findmnt {DATA}")
    alpha.succeed("journalctl -b -o cat | grep 'needs manual repair'")

with subtest("the repair is replicated"):
    t.assertEqual(alpha.execute(f"fsck.ext4 -fy {DEVICE}")[0], 1)
    alpha.succeed("hotspare volume repair --done", "pg_isready")
    beta.wait_until_succeeds("hotspare status", timeout=SLOW)
    beta.succeed("hotspare volume repair --yes", f"fsck.ext4 -fn {DEVICE}", "hotspare volume repair --done", "pg_isready", timeout=SLOW)
    beta.wait_until_succeeds("hotspare status", timeout=SLOW)

with subtest("another file system on the mount point is reported, and no service starts on it"):
    beta.succeed("hotspare volume repair --yes", f"mount -t tmpfs other {DATA}")
    # A second monitor samples faster, and leaves no finding in the status.
    beta.succeed("systemd-run -q --unit=monitor -p User=hotspare -p RuntimeDirectory=monitor hotspare health --every 200ms")
    beta.wait_until_succeeds(f"grep 'is mounted instead of {DEVICE}' /run/monitor/found")
    last_start = beta.succeed("systemctl show -P InactiveExitTimestampMonotonic nginx")
    beta.fail("hotspare volume repair --done")
    t.assertEqual(beta.succeed("systemctl show -P InactiveExitTimestampMonotonic nginx"), last_start)
    beta.wait_until_succeeds(f"journalctl -b -o cat | grep 'cannot start group default on {DATA}: other (tmpfs)'")
    beta.wait_until_fails("systemctl list-jobs | grep hotspare-giveup")
    beta.fail(f"findmnt {DATA}")  # the return to maintenance mode has stopped the mount unit
    beta.succeed("hotspare volume repair --done", "pg_isready", timeout=SLOW)
    beta.wait_until_succeeds(f"test -s /run/monitor/found && ! grep {DEVICE} /run/monitor/found")
    beta.succeed("systemctl stop monitor")

with subtest("removing hotspare frees the mount point and keeps the database from starting there"):
    for node in (alpha, beta):  # the standby, then the primary
        node.copy_text("/root/prerm", (REPO / "packaging/deb/core.prerm").read_text())
        assert "postgresql@17-main.service is blocked" in node.succeed("sh /root/prerm remove 2>&1")
        node.fail(f"findmnt {DATA}")
        node.succeed(f"touch {DATA}/17/main/PG_VERSION {DATA}/new")
