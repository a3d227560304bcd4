"""MariaDB with its own replication. The server runs on both nodes, so only a writable one counts as active."""

from .. import production
from ..workload import ADDRESS, Workload

MARIADB = f"mariadb -NB -h {ADDRESS} -u shop -psecret shop"

WORKLOAD = Workload(
    title="MariaDB replication",
    request=f'timeout 1 {MARIADB} -e "INSERT INTO orders VALUES ($N)"',
    stored=f"{MARIADB} -e 'SELECT id FROM orders'",
    active_test="timeout 1 mariadb --skip-ssl -NBe 'SELECT @@read_only' | grep -qx 0",
    crash="systemctl kill -s KILL mariadb.service",
    test_packages={"client": "mariadb-server mariadb-backup"},
    before_setup=production.prepare_mariadb,
    extra_check=production.check_mariadb,
)
