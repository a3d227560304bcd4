# Debian's PostgreSQL with more than 1 GiB of data commits again within 30 s after a power failure, including its crash recovery.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; mount "/var/lib/postgresql" type="ext4"; }; unit "postgresql@17-main.service"; outage-budget "10s"
import shutil
import time

from volumes import create_copies, wait_equal

DATA, ROWS, LIMIT, SLOW = "/var/lib/postgresql", 1_050_000, 30, 900
UPDATED = ROWS // 100
# Single-user mode loads the table at the host's speed, before the machines boot.
LOAD = f"""su postgres -c '/usr/lib/postgresql/17/bin/postgres --single -D /etc/postgresql/17/main -c wal_level=minimal -c max_wal_senders=0 \\
-c ssl=off -c fsync=off -c dynamic_shared_memory_type=mmap -c exit_on_error=on postgres' <<END
create table t as select n, 0 as version, repeat('x', 960) as padding from generate_series(1, {ROWS}) n
create index on t (n)
vacuum analyze t
END"""


def psql(query):
    return f'PGCONNECT_TIMEOUT=2 psql -qAt -h vip -U postgres -c "{query}"'


alpha.data_mb = beta.data_mb = 1500
for node in (alpha, beta):
    config = node.root / "etc/postgresql/17/main"
    (config / "start.conf").write_text("auto\n")
    (config / "conf.d/listen.conf").write_text("listen_addresses = '*'\nrecovery_init_sync_method = syncfs\n")
    (config / "pg_hba.conf").write_text("local all all peer\nhost all all 192.0.2.0/24 trust\n")
alpha.fill_data(LOAD, DATA)
shutil.rmtree(alpha.root / DATA.lstrip("/") / "17")
start_all()
for node in (alpha, beta):
    node.succeed("systemctl stop hotspare-replicate@data")
create_copies(alpha, beta)
alpha.wait_for_unit("cluster-up.service", timeout=SLOW)
wait_equal(alpha, beta, timeout=SLOW)
size = int(client.succeed(psql("select pg_database_size('postgres')")))
t.assertGreater(size, 1 << 30)

# Each updated row is on a different page, so recovery has to replay a full image of it.
client.succeed(psql(f"update t set version = 1 where n = any (array(select generate_series(100, {ROWS}, 100)))"), timeout=SLOW)
log_bytes = int(client.succeed(psql("select pg_current_wal_lsn() - redo_lsn from pg_control_checkpoint()")))
wait_equal(alpha, beta, timeout=SLOW)
began = time.monotonic()
alpha.crash()
client.wait_until_succeeds(psql("insert into t values (0)"), timeout=SLOW)
outage = time.monotonic() - began
log.info(f"{size >> 20} MiB of data, {log_bytes >> 20} MiB of log to replay: the next commit came {outage:.1f} s after the power failure")
t.assertEqual(int(client.succeed(psql("select count(*) from t where version = 1"), timeout=SLOW)), UPDATED)
t.assertLess(outage, LIMIT)
