# The primary of a manual pair runs MariaDB alone and dies. The takeover warns of its writes, and it rejoins afterwards.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from cluster import VIP4
from manual_pair import wait_for_status
from databases.replicated import TIMEOUT
from databases.replicated_mariadb import Mariadb, holds, sql

db = Mariadb([alpha, beta], client)
db.setup = f"hotspare setup alpha beta --manual-failover --database {db.UNIT} --address {VIP4}/24 --yes"
situations.start(db)


def run_alone(primary, standby):
    """Disconnects the standby, which must not learn that it was dropped. The primary sees replication end at once."""
    client.succeed("systemctl stop writer")
    standby.succeed("nft 'add table inet deaf; add chain inet deaf input { type filter hook input priority 0; }; add rule inet deaf input iif != lo meta l4proto udp drop'")
    sql(standby, "STOP SLAVE IO_THREAD")
    standby.block()
    db.await_in_sync(primary)
    standby.wait_until_succeeds("(hotspare status --json || true) | jq -e '[.groups[0].voters[].silent_ms] | max > 8000'")


def take_over(old, new):
    old.crash()
    new.unblock()
    new.succeed("nft delete table inet deaf")
    wait_for_status(new, f"--takeover-from {old.name}")
    t.assertIn(f"The writes that {old.name} acknowledged after replication stopped are missing", new.succeed(f"hotspare force --takeover-from {old.name} --yes", timeout=TIMEOUT))
    old.start()
    db.start_writer(client, VIP4)
    db.expect_protected(new)
    for node in (old, new):
        wait_for_status(node, f"^OK .*runs on {new.name}.*manual failover", TIMEOUT)


with subtest("the old primary has acknowledged a write alone, which it discards when it rejoins"):
    run_alone(alpha, beta)
    sql(alpha, "INSERT INTO shop.orders VALUES (-1)")
    take_over(alpha, beta)
    t.assertNotIn(-1, db.rows(alpha) | db.rows(beta))

with subtest("the old primary has written only stamps alone, more than its successor writes until it rejoins"):
    run_alone(beta, alpha)
    beta.wait_until_succeeds(holds("MAX(number) - MIN(number) > 15 FROM mysql.hotspare_stamp"), timeout=TIMEOUT)
    take_over(beta, alpha)
