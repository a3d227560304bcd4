# bench-takeover in virtual machines, with the kernel's block device and udev. User-mode Linux starts processes far more slowly than
# a real machine, so this shows which steps wait, and not how long they take natively.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; mount "/srv/data" type="ext4"; }; unit "db.service"; outage-budget "6s"; hold-down "1s"; moves-per-hour 0
from database import Database
from measure.takeover_steps import measure, remove_web_server

alpha.data_mb = beta.data_mb = 256
remove_web_server(alpha, beta, witness)
database = Database(client, alpha, beta)
start_all()
database.begin()
measure(database, alpha, beta)
