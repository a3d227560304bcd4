# `hotspare setup --database --strict` refuses an unsafe MariaDB and adopts an existing replica. A commit never completes on
# one node alone.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
import situations
from replicated import CONFIG, logged
from replicated_mariadb import Mariadb, sql

db = Mariadb([alpha, beta, witness], client)

with subtest("setup refuses a third candidate, unsafe tables and accounts, and two databases with data"):
    t.assertIn("is an alias", alpha.fail(db.setup.replace("mariadb", "mysql") + " --witness witness"))
    t.assertIn("only two nodes", alpha.fail(db.setup))
    for node in (alpha, beta):
        sql(node, "CREATE DATABASE legacy; CREATE TABLE legacy.t (n INT) ENGINE = MyISAM; GRANT ALL ON *.* TO admin IDENTIFIED BY 'x'")
    refusal = alpha.fail(f"{db.setup} --witness witness")
    for reason in ("legacy.t would not survive a crash", "REVOKE READ_ONLY ADMIN", "beta has data and is not a replica"):
        t.assertIn(reason, refusal)
    alpha.fail(f"test -e {CONFIG}")
    for node in (alpha, beta):
        sql(node, "DROP DATABASE legacy; DROP USER admin")

situations.adopt_in_strict_mode(db)
t.assertEqual(logged(alpha, "cloning"), 0)
situations.release(db, alpha)
