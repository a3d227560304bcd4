# `hotspare setup --database` replicates one running MariaDB, and no acknowledged commit is lost in a switchover, a power
# cut, a partition or a restart. The old primary rejoins by itself. The clone is an exact copy.
# A replica that has missed writes is never promoted, except by `hotspare force`.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_mariadb import Mariadb, create_samples, describe_samples

db = Mariadb([alpha, beta, witness], client)
create_samples(alpha)
original = describe_samples(alpha)
situations.start(db)

with subtest("the clone has the same definitions, and the same values in columns of every type"):
    t.maxDiff = None
    t.assertEqual(describe_samples(beta), original)

situations.failover(db)
db.switch_to(alpha)
situations.stale(db)
