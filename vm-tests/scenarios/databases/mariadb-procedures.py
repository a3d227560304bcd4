# setup announces that it moves MariaDB's binary log, and the manual's procedures work: a parameter that needs a restart,
# a point-in-time restore, a new port, and the promotion of a standby that has had a filter. A primary that completes
# no write fails over.
# lab-packages: mariadb-server mariadb-backup openssh-server sudo
# lab-slow: yes
import re
import shlex

from cluster import REPO, VIP4
from databases.replicated import CONFIG, TIMEOUT, await_status, logged
from databases.replicated_mariadb import OPTIONS, Mariadb, holds, mariadb, sql

db = Mariadb([alpha, beta, witness], client)

with subtest("setup checks the room for the binary log, and says that it moves"):
    alpha.succeed(f"mount --mkdir -t tmpfs tmpfs /srv/log; echo 'log_bin = /srv/log/own' >> {OPTIONS}; systemctl restart {db.UNIT}")
    db.create(alpha)
    sql(alpha, "FLUSH BINARY LOGS")
    alpha.succeed("truncate -s +100T /srv/log/own.000001")
    t.assertIn("cannot copy the binary log", alpha.fail(f"{db.setup} --witness witness"))
    alpha.succeed("truncate -s -100T /srv/log/own.000001")
    t.assertIn("The binary log moves from /srv/log/own", db.set_up())
    db.expect_protected(alpha)

with subtest("a dump of this cluster replaces the stamp without a failover or a clone"):
    alpha.succeed("mariadb-dump --single-transaction mysql hotspare_stamp > /root/dump; sleep 2; mariadb mysql < /root/dump; sleep 6")
    db.expect_protected(alpha)
    t.assertEqual(logged(beta, "cloning from"), 1)

for value in ("4", "2"):
    with subtest(f"innodb_ft_min_token_size becomes {value} without a failover or a clone"):
        names = {"pg_conftool 17 main set max_connections 80": f"echo 'innodb_ft_min_token_size = {value}' >> {OPTIONS}", "postgresql@17-main": db.UNIT}
        for step in db.procedure("Change a parameter that needs a restart", names):
            step()
            db.expect_protected(alpha)
        t.assertEqual([sql(node, "SELECT @@innodb_ft_min_token_size") for node in (alpha, beta)], [value, value])
        t.assertEqual((logged(alpha, "cloning from"), logged(beta, "cloning from")), (0, 1))

with subtest("another cluster's dump replaces the stamp without a failover or a clone"):
    for number in (1, 1000000):
        rows = f"(0, 'abc', {number}), (1, 'abc', {number})"
        sql(alpha, f"REPLACE mysql.hotspare_stamp (replicated, generation, number) VALUES {rows}; DO SLEEP(8)")
        db.expect_protected(alpha)
    sql(alpha, "DROP TABLE mysql.hotspare_stamp; DO SLEEP(8)")
    db.expect_protected(alpha)
    t.assertEqual((logged(alpha, "cloning from"), logged(beta, "cloning from")), (0, 1))

with subtest("a backup is rolled forward to the time before a mistake"):
    alpha.succeed("mariadb-backup --backup --user=root --target-dir=/srv/backup; mariadb-backup --prepare --target-dir=/srv/backup", timeout=TIMEOUT)
    # Its replay takes two GTIDs, and exceeds the default max_allowed_packet.
    sql(alpha, "USE shop; CREATE TABLE copied (padding LONGBLOB) SELECT REPEAT('x', 1000000) AS padding FROM seq_1_to_14")
    db.expect_protected(alpha)
    client.succeed("systemctl stop writer")
    target = sql(alpha, "SELECT NOW() + INTERVAL 1 SECOND")
    alpha.wait_until_succeeds(holds(f"NOW() >= '{target}'"))
    stamp = sql(alpha, "DELETE FROM shop.orders; SELECT MAX(number) FROM mysql.hotspare_stamp")
    alpha.wait_until_succeeds(f"hotspare-lease in-sync default --json | jq -e '.stamp > {stamp}'")
    stop_group, stop_servers, _, force, start_standby = db.procedure("Restore to a point in time", {"postgresql@17-main": "mariadb"})
    restore, replay = db.procedure("Restore MariaDB to a point in time", {"2026-03-01 14:30:00": target})
    stop_group()
    alpha.wait_until_succeeds("hotspare-lease in-sync default --json | jq -e '.holder == null'", timeout=TIMEOUT)
    stop_servers()
    restore()
    t.assertNotIn(db.commits(client)[-1].number, db.rows(alpha))
    replay()
    t.assertEqual(sql(alpha, "SELECT COUNT(*) FROM shop.copied; SELECT @@gtid_strict_mode").split(), ["14", "1"])
    db.assert_has_all(alpha)
    await_status(alpha, "restored or emptied")
    force()
    start_standby()
    db.start_writer(client, VIP4)
    db.expect_protected(alpha)
    t.assertIn(0, db.rows(beta))
    alpha.wait_until_succeeds("hotspare status", timeout=TIMEOUT)

with subtest("a primary that answers but completes no write keeps its standby, which takes over"):
    client.succeed("systemctl kill -s STOP writer")
    removals = logged(alpha, "in sync: alpha\n")
    lock = mariadb("BEGIN; SELECT * FROM mysql.hotspare_stamp FOR UPDATE; SELECT SLEEP(600)")
    alpha.succeed(f"systemd-run -q --unit=lock sh -c {shlex.quote(lock)}")
    beta.wait_until_succeeds("systemctl is-active cluster-primary.target", timeout=TIMEOUT)
    t.assertGreater(logged(alpha, "has not completed a write"), 0)
    t.assertEqual(logged(alpha, "in sync: alpha\n"), removals)
    client.succeed("systemctl kill -s CONT writer")
    db.expect_primary(beta)
    client.succeed("systemctl stop writer")
    db.await_in_sync(beta, alpha)

with subtest("the adapters follow a new port"):
    for node in (beta, alpha):
        node.succeed(f"echo 'port = 3307' >> {OPTIONS}; systemctl restart {db.UNIT}", timeout=TIMEOUT)
    alpha.wait_until_succeeds(f"{mariadb('SHOW SLAVE STATUS')} | grep -w 3307", timeout=TIMEOUT)
    db.await_in_sync(beta, alpha)

with subtest("a standby that has had a filter can be forced when the primary is lost"):
    alpha.succeed("mv /usr/bin/mbstream /root")  # no clone completes
    sql(alpha, "STOP SLAVE; SET GLOBAL replicate_wild_ignore_table = 'shop.audit'; START SLAVE")
    alpha.wait_until_succeeds(f"grep incomplete {db.DATA}/hotspare.origin")
    db.await_in_sync(beta)
    beta.crash()
    await_status(alpha, "replicated with a filter")
    guide = (REPO / "docs/guides/mariadb-replication.md").read_text().split("### Promote a standby that has had a filter")[1]
    alpha.succeed(re.findall(r"```sh\n(.*?)```", guide, re.DOTALL)[0], timeout=TIMEOUT)
    alpha.succeed("hotspare force --yes --replica default --reason 'beta is lost'", timeout=TIMEOUT)
    alpha.succeed(f"ssh witness 'cat > {CONFIG} && hotspare apply' < {CONFIG}", timeout=TIMEOUT)
    alpha.wait_until_succeeds(db.IS_WRITABLE, timeout=TIMEOUT)
    db.assert_has_all(alpha)
