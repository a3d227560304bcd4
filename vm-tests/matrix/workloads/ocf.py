"""An rsync daemon under its OCF resource agent. Only the agent's monitor action notices a crash."""

from ..workload import ADDRESS, Workload

WORKLOAD = Workload(
    title="OCF resource agent",
    request=f"timeout 1 rsync -I rsync://{ADDRESS}/files/node /tmp/node.$N && cat /tmp/node.$N && rm /tmp/node.$N",
    names_node=True,
    processes="/usr/bin/rsync --daemon",
)
