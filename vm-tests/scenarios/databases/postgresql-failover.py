# `hotspare setup --database` replicates one running PostgreSQL, and no acknowledged commit is lost in a switchover, a power
# cut, a partition or a restart. The old primary rejoins by itself.
# A replica that has missed writes is never promoted, except by `hotspare force`.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_postgresql import Postgresql, psql, sql

db = Postgresql([alpha, beta, witness], client)
situations.start(db)
situations.failover(db, while_cut_off=lambda node: node.execute(psql("SET synchronous_commit = local; CREATE TABLE unreplicated ()")))
t.assertEqual(sql(alpha, "SELECT to_regclass('unreplicated')"), "")
db.switch_to(alpha)
situations.stale(db)
