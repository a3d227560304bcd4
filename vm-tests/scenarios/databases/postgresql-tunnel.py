# PostgreSQL without TLS replicates through the tunnel, so the links carry nothing in clear, and it survives the usual faults.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import append
from databases.replicated_postgresql import SETTINGS, Postgresql, sql


class WithoutTls(Postgresql):
    def configure(self, machine):
        super().configure(machine)
        append(machine, f"{SETTINGS}/postgresql.conf", "ssl = off\n")


db = WithoutTls([alpha, beta, witness], client)
situations.start(db)
situations.encryption(db, lambda node, text: sql(node, f"CREATE TABLE {text} (id int PRIMARY KEY)"))
situations.failover(db)
