"""MariaDB on a volume, with one transaction per request."""

from ..workload import ADDRESS, CANDIDATES, Workload

MARIADB = f"mariadb --skip-ssl -NB -h {ADDRESS} -u shop -psecret shop"

WORKLOAD = Workload(
    title="MariaDB",
    request=f'timeout 1 {MARIADB} -e "INSERT INTO orders VALUES ($N)"',
    stored=f"{MARIADB} -e 'SELECT id FROM orders'",
    processes="/usr/sbin/mariadbd *$",  # the package's scripts run it with arguments, on a standby too
    kernels=CANDIDATES,
    disk_mb=320,
)
