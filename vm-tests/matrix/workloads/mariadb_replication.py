"""MariaDB with its own replication. The server runs on both nodes, so only a writable one counts as active."""

from ..workload import Workload
from .mariadb import WORKLOAD as ON_A_VOLUME

WORKLOAD = Workload(
    title="MariaDB replication",
    request=ON_A_VOLUME.request,
    stored=ON_A_VOLUME.stored,
    active_test="timeout 1 mariadb --skip-ssl -NBe 'SELECT @@read_only' | grep -qx 0",
    crash="systemctl kill -s KILL mariadb.service",
)
