# A MariaDB replica that was emptied or restored, or lacks a part of the log, is not promoted and is repaired. Killing the
# adapter while it changes the in-sync set loses nothing. A clone that would not fit is refused.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import await_status
from databases.replicated_mariadb import OPTIONS, Mariadb, sql

db = Mariadb([alpha, beta, witness], client)
situations.start(db)

with subtest("a clone that would not fit is refused"):
    beta.succeed("mount --mkdir -t tmpfs -o size=4M tmpfs /srv/small; install -d -o mysql /srv/small/mysql")
    beta.succeed(f"systemctl stop mariadb; echo 'datadir = /srv/small/mysql' >> {OPTIONS}; systemctl restart cluster-follow")
    beta.fail("systemctl start mariadb")
    await_status(alpha, "only 4 MiB are free")

with subtest("a clone keeps stored values that depend on the session which computed them"):
    sql(alpha, "CREATE TABLE shop.zoned (at TIMESTAMP, hour INT AS (HOUR(at)) STORED)")
    sql(alpha, "SET time_zone = '+05:00'; INSERT INTO shop.zoned (at) VALUES (NOW())")
    beta.succeed(f"echo standalone > {db.DATA}/hotspare.origin; sed -i '$d' {OPTIONS}; systemctl restart cluster-follow")
    db.expect_protected(alpha)
    t.assertEqual(sql(beta, "SELECT * FROM shop.zoned"), sql(alpha, "SELECT * FROM shop.zoned"))

situations.repair(db)
situations.changing_set(db)
