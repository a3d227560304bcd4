# bench-takeover in virtual machines, with the kernel's block device and udev. User-mode Linux starts processes far more slowly than
# a real machine, so this shows which steps wait, and not how long they take natively. DRBD then promotes, checks and mounts
# a copy of the same file system on the same machines.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; mount "/srv/data" type="ext4"; }; unit "db.service"; outage-budget "6s"; hold-down "1s"; moves-per-hour 0
import shutil
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from database import Database
from measure import drbd_takeover
from measure.takeover_steps import measure, own_share, remove_web_server, until_mounted

alpha.data_mb = beta.data_mb = 256
remove_web_server(alpha, beta, witness)
database = Database(client, alpha, beta)
for node in (alpha, beta):
    shutil.copyfile(alpha.disks[1], node.disks[2])
with ThreadPoolExecutor() as pool:  # building a system disk takes longer than booting it
    list(pool.map(lambda node: node.start(), (alpha, beta)))
start_all()
database.begin()
failovers = measure(database, alpha, beta)

client.succeed("systemctl stop commits")
for method, seconds in drbd_takeover.measure(beta, alpha).items():
    mounted = median(map(until_mounted, failovers)) / seconds
    share = median(map(own_share, failovers)) / seconds
    print(f"ratio to {method}: {mounted:.2f} from the lease to the mount, {share:.2f} for hotspare's whole share")
