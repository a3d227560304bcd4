# Whether a volume's costs grow with its size: the initial sync of a sparse 20 TiB, its idle CPU time next to that of 1 GiB,
# and random writes over 100 GiB next to writes over 1 GiB. The backings are sparse files in memory.
# lab-config: volume "small" { backing "/run/small.img"; frontend "socket"; }; volume "large" { backing "/run/large.img"; frontend "socket"; }; unit "user.service"; outage-budget "11s"
import json
import subprocess
import time
from functools import partial

import fio
from comparison import compare
from volumes import create_copies, use_volume, wait_equal

SIZES = {"small": "1040M", "large": "20T"}
JOBS = [name for name in fio.JOBS if "4 KiB random write" in name]


def status(volume):
    return json.loads(alpha.succeed(f"hotspare-replicate status {volume} --json"))


def idle_cost(volume):
    """Returns the microseconds of CPU time that the primary's engine uses per second."""
    pid = alpha.succeed(f"systemctl show -p MainPID --value hotspare-replicate@{volume}").strip()
    total = f"cat /proc/{pid}/task/*/schedstat | awk '{{sum += $1}} END {{printf \"%.0f\\n\", sum}}'"
    before, after = map(int, alpha.succeed(f"{total}; sleep 2; {total}").split())
    return (after - before) / 2000


def run_fio(volume, how, gibibytes):
    """Spreads the same number of distinct blocks over the range, so that both volumes use the same memory."""
    socket = f"/proc/{alpha.leader}/root/run/hotspare-replicate/{volume}.nbd"
    where = f"--ioengine=nbd --uri='nbd+unix:///?socket={socket}' --size={gibibytes}g --blockalign={4 * gibibytes}k --norandommap --randrepeat=0"
    output = subprocess.run(["sh", "-c", fio.command(where, how, 4)], capture_output=True, text=True, check=True, timeout=60).stdout
    return fio.result(output, how, 0)["iops"]


for node in (witness, alpha, beta):
    node.start()
for volume, size in SIZES.items():
    for node in (alpha, beta):
        use_volume(node, "user", "[Service]\nExecStart=sleep infinity\n", volume)
        node.succeed(f"mount -o remount,size=3g /run; truncate -s {size} /run/{volume}.img")
    began = time.monotonic()
    create_copies(alpha, beta, volume)
alpha.wait_for_unit("cluster-up.service", timeout=60)
wait_equal(alpha, beta, ready=False, volume="large")
print(f"an empty volume of {status('large')['bytes'] / 2**40:.0f} TiB is created and in sync after {time.monotonic() - began:.1f} s", flush=True)
time.sleep(15)  # the bitmap pages are written in the background
print("the primary's engine has", alpha.succeed("grep RssAnon /proc/$(systemctl show -p MainPID --value hotspare-replicate@large)/status"), end="")
compare("idle engine (microseconds of CPU time per second)", {"20 TiB": partial(idle_cost, "large"), "1 GiB": partial(idle_cost, "small")})
for _ in range(3):  # allocates the blocks
    run_fio("large", fio.JOBS[JOBS[-1]], 100)
    run_fio("small", fio.JOBS[JOBS[-1]], 1)
for job in JOBS:
    how = fio.JOBS[job]
    compare(f"{job} (IOPS)", {"over 100 GiB": partial(run_fio, "large", how, 100), "over 1 GiB": partial(run_fio, "small", how, 1)})
run_fio("large", how, 100)
print(f"a crash now would resync {status('large')['after_a_crash'] / 2**30:.0f} GiB", flush=True)
