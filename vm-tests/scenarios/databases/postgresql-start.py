# PostgreSQL recovers when it is killed during its start, although systemd then waits for its PID file without a timeout.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
import situations
from replicated import TIMEOUT
from replicated_postgresql import Postgresql

db = Postgresql([alpha, beta, witness], client)
situations.start(db)


def kill_during_start(node):
    """Kills the start, and leaves one process in the unit. With an empty cgroup, systemd usually fails the unit by itself."""
    node.succeed("systemd-run -q --collect --unit=leftover sleep infinity")
    leftover = node.succeed("systemctl show --value -p MainPID leftover").strip()
    node.succeed(f"systemctl stop {db.UNIT}; systemctl start --no-block {db.UNIT}")
    node.succeed("until pkill -STOP -x pg_ctlcluster; do :; done", timeout=TIMEOUT)
    processes = f"/sys/fs/cgroup$(systemctl show --value -p ControlGroup {db.UNIT})/cgroup.procs"
    node.succeed(f"echo {leftover} > {processes}; kill -KILL $(grep -vx {leftover} {processes}) || true")
    node.wait_until_succeeds(db.IS_READ_ONLY, timeout=30)
    node.succeed(f"journalctl -u {db.UNIT} | grep \"Can't open PID file\"")


with subtest("a standby starts it again"):
    kill_during_start(beta)
    db.expect_protected(alpha)

with subtest("a primary fails over"):
    kill_during_start(alpha)
    db.expect_protected(beta)
