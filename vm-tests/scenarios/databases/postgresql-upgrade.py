# The manual's procedure upgrades a cluster from PostgreSQL 15 to 17.
# lab-packages: postgresql-15/bookworm postgresql-17 openssh-server sudo
# lab-slow: yes
from databases import situations
from databases.replicated import TIMEOUT, append, on_disk
from databases.replicated_postgresql import Postgresql, sql


class Postgresql15(Postgresql):
    UNIT = Postgresql.UNIT.replace("17", "15")
    ORIGINAL = Postgresql.ORIGINAL.replace("17", "15")

    def configure(self, machine):
        on_disk(machine, "rm -rf /etc/postgresql/17 /var/lib/postgresql/17; LC_ALL=C.UTF-8 pg_createcluster -p 5432 15 main -- --no-sync")
        append(machine, "/etc/postgresql/15/main/postgresql.conf", "listen_addresses = '*'\narchive_mode = on\narchive_command = '/bin/true'\n")
        append(machine, "/etc/postgresql/15/main/pg_hba.conf", "host shop shop all trust\n")


db = Postgresql15([alpha, beta, witness], client)
situations.start(db)
db.switch_to(beta)
db.switch_to(alpha)

with subtest("pg_upgrade moves the data to an instance with another unit"):
    stop_group, *steps = db.procedure("Upgrade PostgreSQL to a new major version", {"17": "15", "18": "17"})
    stop_group()
    alpha.wait_until_succeeds("hotspare-lease in-sync default --json | jq -e '.holder == null'", timeout=TIMEOUT)
    for step in steps:
        step()
    db.expect_protected(alpha)
    db.switch_to(beta)
    t.assertEqual([sql(node, "SHOW server_version_num")[:2] for node in (alpha, beta)], ["17", "17"])
    beta.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
