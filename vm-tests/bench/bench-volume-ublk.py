# The jobs of bench-volume on a ublk device.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; frontend "ublk"; }; unit "user.service"; outage-budget "22s"
import fio
from drbd_pair import DrbdPair

pair = DrbdPair(alpha, beta, witness)
pair.create()
t.assertEqual(pair.driver, "ublk")
pair.compare_fio(fio.JOBS)
pair.compare_pgbench({"pgbench on ext4": ""})
