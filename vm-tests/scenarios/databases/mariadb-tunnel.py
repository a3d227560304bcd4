# MariaDB without TLS replicates through the tunnel, so the links carry nothing in clear, and it survives the usual faults.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import append
from databases.replicated_mariadb import OPTIONS, Mariadb, sql


class WithoutTls(Mariadb):
    def configure(self, machine):
        super().configure(machine)
        append(machine, OPTIONS, "skip-ssl\n")


db = WithoutTls([alpha, beta, witness], client)
situations.start(db)
situations.encryption(db, lambda node, text: sql(node, f"CREATE TABLE shop.{text} (id int PRIMARY KEY)"))
situations.failover(db)
