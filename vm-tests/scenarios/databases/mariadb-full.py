# A full disk under MariaDB is reported on the standby, and causes a failover on the primary. No acknowledged commit is lost.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_mariadb import Mariadb

situations.full_disks(Mariadb([alpha, beta, witness], client))
