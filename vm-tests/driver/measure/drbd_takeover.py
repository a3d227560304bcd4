"""Times DRBD's promotion, fsck and mount after its primary has lost power while PostgreSQL was committing."""

from __future__ import annotations

from itertools import pairwise
from statistics import median

from comparison import ROUNDS
from databases.replicated_postgresql import PROGRAMS
from drbd_pair import DRBD, create_resource
from measure.takeover_steps import print_table
from virtual import Virtual

COMMANDS = {"promote": "drbdadm primary r0", "fsck, with journal replay": f"fsck.ext4 -a {DRBD}", "mount": f"mount -t ext4 {DRBD} /mnt"}
# The packaged drbd-promote@.service uses the syntax of DRBD 9.
PROMOTE, FSCK, MOUNT = "promote.service", "systemd-fsck@dev-drbd0.service", "mnt.mount"
UNITS = {
    PROMOTE: f"[Unit]\nBefore={FSCK}\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={COMMANDS['promote']}\n",
    MOUNT: f"[Unit]\nDefaultDependencies=no\nRequires={PROMOTE} {FSCK}\nAfter={FSCK}\n[Mount]\nWhat={DRBD}\nWhere=/mnt\nType=ext4\n",
}
COMMITS = f"""runuser -u postgres -- {PROGRAMS}/pg_ctl start -D /mnt/db -l /dev/null -o '-k /tmp'
psql -h /tmp -U postgres -c 'create table t (n bigserial primary key)'
echo 'insert into t default values' > /run/insert.sql
systemd-run -q --unit=commits {PROGRAMS}/pgbench -h /tmp -U postgres -n -T 60 -f /run/insert.sql postgres
sleep 3
systemctl is-active commits"""


def _run_commands(node: Virtual) -> list[float]:
    """Returns the start time and the end of each step. fsck exits with status 1 if it has corrected something."""
    promote, fsck, mount = COMMANDS.values()
    steps = (":", promote, f"{fsck} > /run/fsck.log || test $? = 1", mount)
    times = node.succeed("; ".join(f"{step}; echo $EPOCHREALTIME" for step in steps)).split()
    node.succeed("grep 'recovering journal' /run/fsck.log; umount /mnt")
    return [float(time) for time in times]


def _run_units(node: Virtual) -> list[float]:
    """Returns the same times as systemd records them, which leaves out systemctl and the transaction."""
    node.succeed(f"systemctl start {MOUNT}")
    times = node.succeed(f"systemctl show -P InactiveExitTimestampMonotonic {PROMOTE}; systemctl show -P ActiveEnterTimestampMonotonic {PROMOTE} {FSCK} {MOUNT}")
    node.succeed(f"systemctl stop {MOUNT} {FSCK} {PROMOTE}")
    return [int(time) / 1e6 for time in times.split()]


def measure(primary: Virtual, survivor: Virtual) -> dict[str, float]:
    """Cuts the power once, and takes over repeatedly from the disk as it was then. Returns each method's median in seconds."""
    for name, text in UNITS.items():
        survivor.copy_text(f"/etc/systemd/system/{name}", text)
    create_resource(primary, survivor)
    primary.succeed(f"{COMMANDS['mount']}; {COMMITS}")
    primary.crash()
    survivor.succeed("drbdadm disconnect --force r0; drbdadm down r0; systemctl daemon-reload")
    image = survivor.disks[2].read_bytes()

    medians = {}
    for title, take_over in {"DRBD with systemd units": _run_units, "DRBD from a shell": _run_commands}.items():
        runs = []
        for _ in range(ROUNDS):
            survivor.disks[2].write_bytes(image)
            survivor.succeed("drbdadm up r0; udevadm settle")
            runs.append([end - start for start, end in pairwise(take_over(survivor))])
            survivor.succeed("drbdadm down r0; udevadm settle")
        totals = [sum(run) for run in runs]
        print_table(title, {f"  {step}": [run[index] for run in runs] for index, step in enumerate(COMMANDS)} | {"  total": totals})
        medians[title] = median(totals)
    return medians
