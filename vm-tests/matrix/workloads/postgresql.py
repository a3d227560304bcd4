"""PostgreSQL on a volume, with one transaction per request."""

from ..workload import ADDRESS, CANDIDATES, Workload

PSQL = f"/usr/lib/postgresql/17/bin/psql -qAt postgresql://shop:secret@{ADDRESS}/shop?sslmode=disable"

WORKLOAD = Workload(
    title="PostgreSQL",
    request=f'timeout 1 {PSQL} -c "INSERT INTO orders VALUES ($N)"',
    stored=f"{PSQL} -c 'SELECT id FROM orders'",
    processes="/usr/lib/postgresql/17/bin/postgres -D|postgres: .*(writer|checkpointer)",
    kernels=CANDIDATES,
)
