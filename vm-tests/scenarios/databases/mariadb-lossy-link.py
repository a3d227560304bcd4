# A standby reconnects over a good link, even if the first link works well enough to answer a query.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import TIMEOUT
from databases.replicated_mariadb import Mariadb, holds, sql
from fixtures.impairments import lossy_ports

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
STREAMS_FROM = "COUNT(*) FROM information_schema.slave_status WHERE Slave_IO_Running = 'Yes' AND Master_Host = '{}'"
beta.succeed(holds(STREAMS_FROM.format("192.0.2.1")))

with lossy_ports([beta], 1, 8, ("oifname",)):
    is_lossy = """'flatten | any(.link == "192.0.2.1" and .quality.loss_percent)'"""
    beta.wait_until_succeeds(f"hotspare-heartbeat listen --once --json | jq -se {is_lossy}", timeout=180)
    sql(beta, "STOP SLAVE")
    beta.wait_until_succeeds(holds(STREAMS_FROM.format("198.51.100.1")), timeout=TIMEOUT)
