# A MariaDB replica applies its relay log before it is promoted, even after a power cut. One whose history has diverged is
# cloned with all kinds of objects.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
import re

from databases import situations
from cluster import REPO
from databases.replicated import TIMEOUT, logged
from databases.replicated_mariadb import Mariadb, holds, mariadb, sql

db = Mariadb([alpha, beta, witness], client)
sql(alpha, "CREATE DATABASE more; USE more; CREATE TABLE t (n INT, b BLOB); INSERT INTO t VALUES (1, x'00ff5c27')")
sql(alpha, "USE more; CREATE VIEW v AS SELECT n FROM t; CREATE FUNCTION f() RETURNS INT DETERMINISTIC RETURN 7")
sql(alpha, "USE more; CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.n = f(); CREATE SEQUENCE s; DO NEXTVAL(s)")
sql(alpha, "USE more; CREATE TABLE h (n INT) WITH SYSTEM VERSIONING; INSERT INTO h VALUES (1); UPDATE h SET n = 2")
situations.start(db)
situations.backlog(db)
t.assertGreater(logged(alpha, "transactions from saved logs"), 0)

with subtest("a procedure that is replayed from a saved log keeps its comments"):
    replays = logged(beta, "transactions from saved logs")
    db.pause_apply(beta)
    alpha.succeed(mariadb("CREATE PROCEDURE more.p() SQL SECURITY INVOKER SELECT /* kept */ 1") + " --comments")
    alpha.crash()
    db.expect_primary(beta)
    t.assertGreater(logged(beta, "transactions from saved logs"), replays)
    t.assertIn("/* kept */", sql(beta, "SHOW CREATE PROCEDURE more.p"))
    alpha.start()
    db.expect_protected(beta)
    db.switch_to(alpha)

with subtest("a query blocks the standby's SQL thread: it is killed for the promotion"):
    beta.succeed("systemd-run -q " + mariadb("LOCK TABLES shop.orders READ; DO SLEEP(1000)"))
    beta.wait_until_succeeds(holds("COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'"))
    db.await_commits()
    db.switch_to(beta)

with subtest("an administrator writes to the standby: it is dropped and cloned"):
    clones = logged(alpha, "cloning from beta")
    sql(alpha, "INSERT INTO shop.orders VALUES (1)")
    db.await_in_sync(beta)
    db.expect_protected(beta)
    t.assertEqual(logged(alpha, "cloning from beta"), clones + 1)
    t.assertNotIn(1, db.rows(alpha))

with subtest("the clone has every object, and the history of a versioned table"):
    db.switch_to(alpha)
    sql(alpha, "INSERT INTO more.t VALUES (2, '')")
    found = sql(alpha, "USE more; SELECT n FROM v; SELECT MAX(HEX(b)) FROM t; SELECT NEXTVAL(s) > 1; SELECT n FROM h FOR SYSTEM_TIME ALL ORDER BY n")
    t.assertEqual(found.split(), ["1", "7", "00FF5C27", "1", "1", "2"])

with subtest("CREATE TABLE ... SELECT in a saved log is refused, and the manual's replay keeps the next commit"):
    db.pause_apply(beta)
    sql(alpha, "USE more; CREATE TABLE copied SELECT seq FROM seq_1_to_3; INSERT INTO copied VALUES (4)")
    alpha.crash()
    beta.wait_until_succeeds("journalctl -u cluster-promote -u cluster-follow | grep -F 'CREATE TABLE ... SELECT'", timeout=TIMEOUT)
    beta.succeed(db.IS_READ_ONLY)
    beta.succeed("cd /var/lib/mysql; test -e hotspare.replay -a ! -e hotspare.replaying")  # a local write would still be noticed
    guide = (REPO / "docs/guides/mariadb-replication.md").read_text().split("### Replay a saved log by hand")[1]
    beta.succeed(re.findall(r"```sh\n(.*?)```", guide, re.DOTALL)[0], timeout=TIMEOUT)
    db.expect_primary(beta)
    t.assertEqual(sql(beta, "SELECT seq FROM more.copied ORDER BY 1").split(), ["1", "2", "3", "4"])
    beta.fail("test -e /var/lib/mysql/hotspare.replaying")
