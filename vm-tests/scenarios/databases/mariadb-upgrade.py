# The manual's procedure upgrades a cluster from MariaDB 10.11 to 11.8 while a client commits.
# lab-packages: mariadb-server/bookworm mariadb-server-core/bookworm mariadb-client/bookworm mariadb-client-core/bookworm mariadb-backup/bookworm openssh-server
# lab-slow: yes
from databases import situations
from layers import ARCHIVES
from databases.replicated_mariadb import OPTIONS, Mariadb, sql

db = Mariadb([alpha, beta, witness], client)

with subtest("setup refuses socket activation"):
    t.assertIn("systemctl disable --now mariadb.socket", alpha.fail(f"{db.setup} --witness witness"))
    for node in (alpha, beta):
        node.succeed("systemctl disable --now mariadb.socket; systemctl restart mariadb")
situations.start(db)
t.assertEqual([sql(node, "SELECT LEFT(@@version, 5)") for node in (alpha, beta)], ["10.11", "10.11"])
for node in (alpha, beta):
    node.succeed(f"echo skip-ssl >> {OPTIONS}")
situations.upgrade(db, f"{ARCHIVES}/*.deb")
t.assertEqual([sql(node, "SELECT LEFT(@@version, 4)") for node in (alpha, beta)], ["11.8", "11.8"])
db.switch_to(alpha)
