"""NFSv4, with a client that holds one lock through all faults."""

from ..kernel_state import outlive_lease
from ..oracle import Rule, Violation
from ..testbed import Node
from ..trial import Trial
from ..workload import CANDIDATES, Workload
from . import _lock_holder


def threads_outlive_lease(trial: Trial) -> None:
    def connect(old: Node) -> None:
        for address in (f"192.0.2.{old.number}", f"2001:db8:1::{old.number}"):
            trial.testbed["client"].execute(f"timeout 2 bash -c ': < /dev/tcp/{address}/2049'")

    outlive_lease(trial, connect, "/srv/nfs/export/orders")
    trial.wait_protected()


def server_enforces_lock(trial: Trial) -> None:
    contender = "import fcntl; fcntl.lockf(open('/srv/nfs/export/orders', 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    for fail_over in (threads_outlive_lease, Trial.isolate_primary):
        fail_over(trial)
        output = trial.primary().execute(f'python3 -c "{contender}"', timeout=60)[1]
        if "BlockingIOError" not in output:
            raise Violation(Rule.WORKLOAD, f"the client's lock did not exclude a process on the server: {output}")


WORKLOAD = Workload(
    title="NFSv4",
    request=_lock_holder.REQUEST,
    stored=_lock_holder.stored("/mnt/orders"),
    client_delay=_lock_holder.CLIENT_DELAY,
    processes=r"\[nfsd\]|/usr/sbin/nfsdcld",
    kernel_state=r"\[nfsd\]",
    kernel_port=2049,
    crash="systemctl kill --signal=KILL nfs-mountd",  # the server's kernel threads ignore signals
    kernels=(*CANDIDATES, "client"),
    after_guide=lambda testbed: _lock_holder.start(testbed, "/mnt/orders"),
    extra_check=server_enforces_lock,
    omitted_faults=("hang",),
)
