# A full disk under PostgreSQL is reported on the standby, and causes a failover on the primary. No acknowledged commit is lost.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
import situations
from replicated_postgresql import Postgresql

situations.full_disks(Postgresql([alpha, beta, witness], client))
