# A full disk under PostgreSQL is reported on the standby, and causes a failover on the primary. No acknowledged commit is lost.
# A clone that would not fit is refused.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import await_status
from databases.replicated_postgresql import Postgresql, psql

WRITE_WAL = psql("SELECT pg_logical_emit_message(true, 'ballast', repeat('x', 60000000))")

db = Postgresql([alpha, beta, witness], client)
situations.full_disks(db, extend_log=lambda node: node.execute(WRITE_WAL))
for node in (alpha, beta):
    node.succeed("grep 'No space left on device' /var/log/postgresql/*main.log")

with subtest("a clone that would not fit copies nothing, and starts by itself once there is room"):
    alpha.succeed(f"systemctl stop {db.UNIT}")
    db.await_in_sync(beta)
    used = int(alpha.succeed("df -m --output=used /srv/small").split()[1])
    alpha.succeed(f"mount -o remount,size={used + 10}M /srv/small; install -o postgres /dev/null /srv/small/main.hotspare-incomplete")
    alpha.fail(f"systemctl start {db.UNIT}")
    t.assertRegex(await_status(beta, "MiB are free"), r"/srv/small needs about \d+ MiB, but only 10 MiB are free")
    alpha.succeed("test -e /srv/small/main/PG_VERSION", "test ! -e /srv/small/main.hotspare-clone")
    alpha.succeed("mount -o remount,size=1G /srv/small")
    db.expect_protected(beta)
    alpha.succeed("test -e /srv/small/main.hotspare-original/PG_VERSION")

with subtest("a clone that fails leaves no copy behind"):
    alpha.succeed(f"systemctl stop {db.UNIT}")
    db.await_in_sync(beta)
    beta.succeed("ln -s /tmp /srv/small/main/base/20000")
    alpha.succeed("install -o postgres /dev/null /srv/small/main.hotspare-incomplete")
    alpha.fail(f"systemctl start {db.UNIT}")
    await_status(beta, "skipping special file")
    alpha.wait_until_succeeds("test ! -e /srv/small/main.hotspare-clone")
    beta.succeed("rm /srv/small/main/base/20000")
    alpha.succeed("systemctl restart 'cluster-follow*'")
    db.expect_protected(beta)
