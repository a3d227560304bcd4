# The CPU time and private memory of hotspare's daemons on an idle primary with a service and two addresses. TIME (60 s) sets the duration.
import os
import time
from pathlib import Path

SECONDS = int(os.environ.get("TIME") or 60)

start_all()
alpha.wait_for_unit("cluster-up.service", timeout=60)
alpha.wait_until_succeeds("hotspare status", timeout=60)
time.sleep(10)  # the announcements of the addresses end
proc = Path(f"/proc/{alpha.leader}/root/proc")
daemons = [path.parent for path in proc.glob("[0-9]*/comm") if path.read_text().startswith(("hotspare", "vip-claim"))]


def cpu_times():
    """Returns the nanoseconds of CPU time of each daemon."""
    return {daemon: sum(int(path.read_text().split()[0]) for path in daemon.glob("task/*/schedstat")) for daemon in daemons}


before = cpu_times()
time.sleep(SECONDS)
shares = {daemon: (nanoseconds - before[daemon]) / SECONDS / 1e7 for daemon, nanoseconds in cpu_times().items()}
memory = {daemon: int((daemon / "status").read_text().split("RssAnon:")[1].split()[0]) / 1000 for daemon in daemons}
for daemon in daemons:
    print(f"{(daemon / 'comm').read_text().strip()}: {shares[daemon]:.3f} % of a core, {memory[daemon]:.1f} MB")
print(f"total: {sum(shares.values()):.2f} % of a core, {sum(memory.values()):.1f} MB of private memory", flush=True)
