"""PostgreSQL with its own replication. The server runs on both nodes, but only a writable one has a WAL writer."""

from .. import production
from ..workload import ADDRESS, Workload

PSQL = f"/usr/lib/postgresql/17/bin/psql -qAt postgresql://shop:secret@{ADDRESS}:{production.POSTGRESQL_PORT}/shop?sslmode=require"

WORKLOAD = Workload(
    title="PostgreSQL replication",
    default_budget=True,
    request=f'timeout 1 {PSQL} -c "INSERT INTO orders VALUES ($N)"',
    stored=f"{PSQL} -c 'SELECT id FROM orders'",
    processes="postgres: .*walwriter",
    crash="systemctl kill -s KILL postgresql@17-main.service",
    test_packages={"alpha": "pgbackrest", "beta": "pgbackrest", "client": "postgresql-17 pgbackrest"},
    client_environment=f"PGPORT={production.POSTGRESQL_PORT}",
    before_setup=production.prepare_postgresql,
    after_guide=production.attach_to_postgresql,
    extra_check=production.check_postgresql,
)
