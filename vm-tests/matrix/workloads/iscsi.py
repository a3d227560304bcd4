"""An iSCSI target, with an initiator that keeps its disk open through all faults."""

from ..testbed import Testbed
from ..workload import ADDRESS, CANDIDATES, Workload
from . import _lock_holder

DISK = f"/dev/disk/by-path/ip-{ADDRESS}:3260-iscsi-iqn.2026-01.test.example:disk-lun-1"


def open_disk(testbed: Testbed) -> None:
    testbed["client"].wait_for_file(DISK)
    _lock_holder.start(testbed, DISK)


WORKLOAD = Workload(
    title="iSCSI",
    request=_lock_holder.REQUEST,
    stored=_lock_holder.stored(DISK),
    client_delay=_lock_holder.CLIENT_DELAY,
    processes="/usr/sbin/tgtd",
    kernels=(*CANDIDATES, "client"),
    after_guide=open_disk,
)
