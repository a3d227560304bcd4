# `hotspare setup --database` replicates one running MariaDB, and no acknowledged commit is lost in a switchover, a power
# cut, a partition or a restart. The old primary rejoins by itself.
# lab-packages: mariadb-server openssh-server
# lab-slow: yes
import situations
from replicated_mariadb import Mariadb

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
situations.failover(db)
