"""NATS JetStream, with one acknowledged message per request."""

from ..testbed import CLIENTS, Testbed
from ..workload import ADDRESS, CANDIDATES, Workload

CLIENT = f"python3 -IS {CLIENTS}/jetstream.py {ADDRESS}"


def create_stream(testbed: Testbed) -> None:
    testbed["client"].wait_until_succeeds(f"{CLIENT} create")


WORKLOAD = Workload(
    title="NATS",
    request=f"timeout 1 {CLIENT} publish $N",
    stored=f"{CLIENT} read",
    processes="/usr/sbin/nats-server",
    kernels=CANDIDATES,
    after_guide=create_stream,
)
