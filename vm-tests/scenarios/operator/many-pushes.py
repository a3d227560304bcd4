# After many pushes and switchovers, memory, descriptors, threads, units and latency have not grown. PUSHES sets their number.
# lab-packages: openssh-server
# lab-config: outage-budget "6s"
# lab-slow: yes
import os
import statistics
import time

from fixtures.hiccups import protected
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"
PUSHES = int(os.environ.get("PUSHES") or 200)
WARM_UP = 20
DAEMONS = ("leased", "arbiter", "converge", "footprint")
# Each is added and then removed again.
LINES = ('unit "extra.service"', 'address "192.0.2.110/24" interface="eth1"')


def usage():
    """Returns each figure with the growth that noise can explain."""
    time.sleep(12)  # the threads of replaced observers end at their next poll
    figures = {}
    for node in (alpha, beta):
        for daemon in DAEMONS:
            process = "/proc/" + node.get_unit_property(f"hotspare-{daemon}.service", "MainPID")
            for name, command, noise in (
                ("KiB", f"awk '/^RssAnon/ {{ print $2 }}' {process}/status", 2048),
                ("descriptors", f"ls {process}/fd | wc -l", 4),
                ("threads", f"ls {process}/task | wc -l", 1),
            ):
                figures[f"{node.name} {daemon} {name}"] = int(node.succeed(command)), noise
        figures[f"{node.name} units"] = int(node.succeed("systemctl list-units --all -q 'cluster*' 'hotspare*' | wc -l")), 2
        figures[f"{node.name} files"] = int(node.succeed("find /run/hotspare* | wc -l")), 4
    return figures


def timed(command):
    began = time.monotonic()
    alpha.succeed(f"{command} 2>&1", timeout=120)
    return time.monotonic() - began


start_all()
logins(alpha, beta, witness)
for node in (alpha, beta):
    node.copy_text("/etc/systemd/system/extra.service", "[Service]\nExecStart=sleep infinity\n")
    node.succeed("systemctl daemon-reload")
protected(alpha, beta)
plain = alpha.succeed(f"cat {CONFIG}")
end = plain.index("\n}", plain.index('group "default"')) + 1
daemons = [node.get_unit_property("hotspare-leased.service", "InvocationID") for node in (alpha, beta)]

seconds = {"push": [], "switchover": []}
for number in range(PUSHES):
    if number == WARM_UP:
        before = usage()
    line = "" if number % 2 else f"    {LINES[number // 2 % 2]}\n"
    alpha.copy_text(CONFIG, plain[:end] + line + plain[end:])
    seconds["push"].append(timed("hotspare push"))
    if number % 2:
        alpha.succeed("hotspare status --wait 30s")
        seconds["switchover"].append(timed("hotspare switchover"))
        alpha.succeed("hotspare status --wait 30s")

after = usage()
log.info(", ".join(f"{name}: {before[name][0]} to {value}" for name, (value, _) in after.items()))
t.assertEqual([name for name, (value, noise) in after.items() if value > before[name][0] + noise], [])
for name, times in seconds.items():
    first, last = statistics.median(times[: len(times) // 4]), statistics.median(times[-len(times) // 4 :])
    log.info(f"the median {name} took {first:.2f} s in the first quarter, and {last:.2f} s in the last")
    t.assertLess(last, 2 * first)
t.assertEqual([node.get_unit_property("hotspare-leased.service", "InvocationID") for node in (alpha, beta)], daemons)
alpha.fail("journalctl -u hotspare-leased | grep 'resumed the lease'")
