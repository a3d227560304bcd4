"""RabbitMQ under the group's host name, with one confirmed message to a quorum queue per request."""

from ..testbed import CLIENTS, Testbed
from ..workload import ADDRESS, CANDIDATES, Workload

CLIENT = f"python3 -IS {CLIENTS}/amqp.py {ADDRESS}"


def declare_queue(testbed: Testbed) -> None:
    testbed["client"].succeed(f"{CLIENT} declare")


WORKLOAD = Workload(
    title="RabbitMQ",
    request=f"timeout 2 {CLIENT} publish $N",
    stored=f"{CLIENT} consume >> /run/consumed && cat /run/consumed",  # consuming removes the messages from the queue
    processes=r"\S+/beam\.smp .* -s rabbit boot",  # rabbitmqctl is the same program
    kernels=CANDIDATES,
    slow_start=True,
    after_guide=declare_queue,
)
