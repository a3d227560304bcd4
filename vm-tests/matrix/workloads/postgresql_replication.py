"""PostgreSQL with its own replication. The server runs on both nodes, but only a writable one has a WAL writer."""

from ..workload import Workload
from .postgresql import WORKLOAD as ON_A_VOLUME

WORKLOAD = Workload(
    title="PostgreSQL replication",
    request=ON_A_VOLUME.request,
    stored=ON_A_VOLUME.stored,
    processes="postgres: .*walwriter",
    crash="systemctl kill -s KILL postgresql@17-main.service",
)
