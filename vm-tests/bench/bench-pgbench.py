# pgbench under hotspare is within 10 % of plain synchronous replication between two identical servers. The two pairs take turns
# in short runs, because the speed of a shared host drifts by more than that. SAMPLES (40) and TIME (2 s) set the runs.
# With SSL=off, hotspare replicates through its tunnel, and the plain pair does so in clear.
# lab-packages: postgresql-17 openssh-server
# lab-spares: gamma delta
import os
import re
import statistics
import time

from databases.replicated import logged
from databases.replicated_postgresql import PROGRAMS, Postgresql, await_sql, sql

SAMPLES, SECONDS = int(os.environ.get("SAMPLES") or 40), int(os.environ.get("TIME") or 2)
managed, plain = Postgresql([alpha, beta, witness], client), Postgresql([gamma, delta], client)


def pgbench(db, arguments):
    return client.succeed(f"PGSSLMODE=disable {PROGRAMS}/pgbench -h {db.nodes[0].name} -U shop {arguments} shop", timeout=SECONDS + 300)


def cpu_seconds(db):
    return sum(int((node.cgroup / "cpu.stat").read_text().split()[1]) for node in db.nodes) / 1e6


def settle(db):
    await_sql(db.nodes[0], "count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync' AND replay_lsn = pg_current_wal_flush_lsn()")


for db in (managed, plain):
    for node in db.candidates:
        node.succeed(f"pg_conftool 17 main set ssl {os.environ.get('SSL', 'on')}; systemctl reload {db.UNIT}")
    db.create(db.nodes[0])
    db.make_replica(db.nodes[1], db.nodes[0])
    sql(db.nodes[0], "ALTER SYSTEM SET synchronous_standby_names = '*'")
    sql(db.nodes[0], "SELECT pg_reload_conf()")
managed.set_up(settings="")
managed.expect_protected(alpha)
client.succeed("systemctl stop writer")
drops = logged(alpha, "has stopped replicating")  # setup restarts the standby
for db in (managed, plain):
    pgbench(db, "-q -i -s 4")
    sql(db.nodes[0], "CHECKPOINT")
    pgbench(db, "-c 4 -T 5")  # every page is logged in full once after a checkpoint
    settle(db)

# hotspare's daemons and polling also take CPU time from the plain pair's runs, so that share counts against hotspare.
before = cpu_seconds(managed) - cpu_seconds(plain)
time.sleep(10)
background = max(0, cpu_seconds(managed) - cpu_seconds(plain) - before) / 10 / len(os.sched_getaffinity(0))

rates = {managed: [], plain: []}
for turn in range(SAMPLES):
    for db in (managed, plain)[:: -1 if turn % 2 else 1]:
        rates[db].append(float(re.search(r"tps = ([\d.]+)", pgbench(db, f"-n -c 4 -T {SECONDS}"))[1]))
t.assertEqual(logged(alpha, "has stopped replicating"), drops, "a run without the standby would be faster")
settle(plain)

ratios = [ours / theirs * (1 - background) for ours, theirs in zip(rates[managed], rates[plain], strict=True)]
ratio, error = statistics.geometric_mean(ratios), statistics.stdev(ratios) / SAMPLES**0.5
print(f"transactions per second: hotspare {statistics.median(rates[managed]):.0f}, plain {statistics.median(rates[plain]):.0f}")
print(f"ratio {ratio:.3f} (standard error {error:.3f}), including {background:.1%} of the machine for hotspare's background work", flush=True)
t.assertGreaterEqual(ratio, 0.9)
