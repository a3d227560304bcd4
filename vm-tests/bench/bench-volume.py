# A volume with the default frontend next to DRBD 8.4 (protocol C) on the same two virtual machines: fio, and pgbench on ext4.
# The disks are files in memory. KERNEL=backports emulates Debian's kernel instead of user-mode Linux.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; }; unit "user.service"; outage-budget "22s"
import fio
from drbd_pair import DrbdPair

pair = DrbdPair(alpha, beta, witness)
pair.create()
pair.compare_fio(fio.JOBS)
pair.compare_pgbench({"pgbench on ext4": ""})
