# The steps of a switchover and of a power failure, for PostgreSQL on ext4 on a volume, at native speed. A client commits throughout.
# Each step lasts from one journal message to the next (driver/measure/takeover_steps.py). hotspare's share is everything except the lease's
# expiry and the database's own stop, start and recovery. The backings are files in memory. SAMPLES (5) sets the number of runs.
#
# Containers have no NBD or ublk device, so nbdfuse and a loop device stand in for it, and their setup counts towards hotspare's
# share. bench-takeover-vm uses the kernel's driver.
# lab-packages: postgresql-17 libnbd-bin fuse3 e2fsprogs
# lab-config: volume "data" { backing "/var/lib/data.img"; mount "/srv/data" type="ext4"; }; unit "db.service"; outage-budget "6s"; hold-down "1s"; moves-per-hour 0
import re

from data_site import FILES
from database import INITDB, Database
from measure.takeover_steps import measure, remove_web_server

STATIC_CONFIG = "[Service]\nExecStartPre=\nExecStart=\nExecStart=/usr/bin/hotspare-replicate --config /etc/socket.kdl serve %i\n"


class ContainerDatabase(Database):
    def __init__(self, client, *nodes):
        self.client = client
        self.nodes = nodes


remove_web_server(alpha, beta, witness)
for node in (witness, client, alpha, beta):
    (node.root / "etc/postgresql/17/main/start.conf").write_text("manual\n")
for node in (alpha, beta):
    for path, text in FILES.items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
    # The configuration never changes here, so the stand-in needs no process to derive its own at each start.
    config = (node.root / "etc/hotspare/cluster.kdl").read_text()
    (node.root / "etc/socket.kdl").write_text(re.sub(r"mount .*", "frontend socket", config))
    (node.root / "etc/systemd/system/hotspare-volume@.service.d/static.conf").write_text(STATIC_CONFIG)
start_all()
alpha.succeed(f"install -d -o postgres /srv/new; su postgres -c '{INITDB}'; mke2fs -q -t ext4 -b 4096 -d /srv/new /var/lib/data.img 252M")
for node in (alpha, beta):
    node.succeed("truncate -s 256M /var/lib/data.img")
database = ContainerDatabase(client, alpha, beta)
database.begin()
measure(database, alpha, beta)
