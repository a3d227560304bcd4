"""MongoDB on a volume, with one journaled insert per request."""

from ..testbed import CLIENTS, Testbed
from ..workload import ADDRESS, CANDIDATES, Workload
from . import _lock_holder

CLIENT = f"python3 {CLIENTS}/mongodb.py {ADDRESS}"


def start_writer(testbed: Testbed) -> None:
    testbed["client"].succeed(f"systemd-run --unit=writer {CLIENT} write")


WORKLOAD = Workload(
    title="MongoDB",
    request=_lock_holder.REQUEST,
    stored=f"{CLIENT} read",
    processes="/opt/mongodb/bin/mongod",
    kernels=CANDIDATES,
    test_packages={"client": "python3-pymongo"},
    disk_mb=512,
    after_guide=start_writer,
)
