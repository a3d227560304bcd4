# pgbench under hotspare is within 3 % of plain synchronous replication between the same two servers. Plain replication is
# measured before and after, so that drift cancels out. SAMPLES (5) and TIME (30 s) in the environment set the runs.
# lab-packages: postgresql-17 openssh-server
import os
import re
import statistics

from replicated import CONFIG
from replicated_postgresql import PROGRAMS, Postgresql, await_sql, sql

SAMPLES, SECONDS = int(os.environ.get("SAMPLES") or 5), int(os.environ.get("TIME") or 30)
PGBENCH = f"PGSSLMODE=disable {PROGRAMS}/pgbench -h alpha -U shop shop"

db = Postgresql([alpha, beta, witness], client)
db.create(alpha)


def measure():
    """Returns transactions per second, each on fresh tables."""
    results = []
    for _ in range(SAMPLES):
        client.succeed(f"{PGBENCH} -q -i -s 4", timeout=300)
        sql(alpha, "CHECKPOINT")
        await_sql(alpha, "count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync' AND replay_lsn = pg_current_wal_flush_lsn()")
        results.append(float(re.search(r"tps = ([\d.]+)", client.succeed(f"{PGBENCH} -c 4 -T {SECONDS}", timeout=SECONDS + 120))[1]))
    log.info(f"transactions per second: {results}")
    return results


def measure_plain():
    db.make_replica(beta, alpha)
    sql(alpha, "ALTER SYSTEM SET synchronous_standby_names = '*'")
    sql(alpha, "SELECT pg_reload_conf()")
    return measure()


plain = measure_plain()

db.set_up(settings="")
db.expect_protected(alpha)
client.succeed("systemctl stop writer")
managed = measure()
alpha.fail("journalctl -u cluster-promote | grep 'has stopped replicating'")  # a run without the standby would be faster

alpha.succeed("hotspare pause", "systemctl start cluster-standby.target")
alpha.wait_until_fails("test -e /run/hotspare-gate/default.kdl")
alpha.succeed(f"sed -i '/^    replica /d' {CONFIG}; hotspare push --yes; hotspare-database release {db.UNIT}")
for node in db.nodes:
    node.succeed("systemctl stop 'hotspare*'")
beta.succeed(f"systemctl stop {db.UNIT}")
await_sql(alpha, "count(*) = 0 FROM pg_replication_slots WHERE active")
sql(alpha, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
plain += measure_plain()

print("\n| pgbench, 4 clients | Transactions per second: median (range) |\n|---|---|")
for name, results in (("Plain synchronous replication", plain), ("hotspare", managed)):
    print(f"| {name} | {statistics.median(results):.0f} ({min(results):.0f} to {max(results):.0f}) |", flush=True)
t.assertGreaterEqual(statistics.median(managed) / statistics.median(plain), 0.97)
