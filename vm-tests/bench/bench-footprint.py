# The footprint monitor costs a service less than 1 %. A load generator on the primary keeps its only processor busy: nginx stores, serves and
# deletes small files in one directory of the root file system, which the monitor watches. The result is the product of two measurements.
#
# 1. The processor time that the monitor leaves over. It runs under this load for two rounds, and its cgroup counts the time for reading
#    events, comparing files and running child processes. The time that other daemons take to answer it is not included.
# 2. The speed of the file requests with the monitor, relative to that without it. This shows the cost in the kernel. The monitor is started
#    and stopped in turns for TIME (900 s), with two slices of 0.2 s in each state. Every few milliseconds, nginx also answers requests that
#    touch no file, and dividing by their duration cancels changes in the host's speed. The estimate is a trimmed mean over the pairs.
#
# An A/A control compares the two slices of each state, to detect aftereffects of starting or stopping. The benchmark passes only if the
# result is at least two standard errors above 0.99. It needs a kernel of its own, because containers cannot use fanotify.
# lab-machines: alpha
# lab-config: outage-budget "22s"
# lab-slow: yes
import json
import math
import os
import statistics

from cluster import REPO
from machine_leads import machine_leads

SECONDS = int(os.environ.get("TIME") or 900)
BOUND = 0.99
PAIRS_MIN = 30
TRIMMED = 0.1  # at each end
ROUNDS_SECONDS = 2 * 60  # twice the interval in the monitor's unit
STEADY_SECONDS = ROUNDS_SECONDS + 3  # the rounds themselves take time too
TICK_SECONDS = 0.01  # user-mode Linux counts processor time in ticks
GENERATOR = "/usr/local/lib/footprint_load.py"
SITE = """server {
    listen 8080;
    root /var/lib/shop;
    dav_methods PUT DELETE;
    access_log off;
    sendfile off;  # with tcp_nopush, it makes pipelined responses wait for a TCP timer
    keepalive_requests 1000000000;
    location = /reference { return 200 "reference"; }
    location = /end { return 200 "end"; }
}
"""


def estimate(values: list[float]) -> tuple[float, float]:
    """Returns the trimmed mean and its standard error, which follows from the winsorized variance."""
    cut = int(len(values) * TRIMMED)
    kept = sorted(values)[cut : len(values) - cut]
    winsorized = [kept[0]] * cut + kept + [kept[-1]] * cut
    return statistics.fmean(kept), statistics.stdev(winsorized) * math.sqrt(len(values)) / len(kept)


def log_speedups(pair: dict, key: str) -> list[float]:
    """Compares the speed with and without the monitor, for the first and for the second slices."""
    return [math.log(off[key] / on[key]) for on, off in zip(pair["on"], pair["off"], strict=True)]


alpha.copy_from_host(str(REPO / "vm-tests/driver/measure/footprint_load.py"), GENERATOR)
machine_leads(alpha, beta, witness, client)
client.succeed("systemctl stop watcher")
alpha.copy_text("/etc/nginx/conf.d/shop.conf", SITE)
alpha.succeed("install -d -o www-data /var/lib/shop; systemctl reload nginx")
alpha.wait_for_open_port(8080)

output = alpha.succeed(f"python3 -S {GENERATOR} {STEADY_SECONDS} {SECONDS} 2>&1", timeout=STEADY_SECONDS + SECONDS + 120)
samples = json.loads(output.splitlines()[-1])
alpha.succeed("grep /var/lib/shop /var/lib/hotspare-footprint/default.learned")  # it has attributed the uploads to the group
pairs = samples["pairs"]
t.assertGreaterEqual(len(pairs), PAIRS_MIN, "inconclusive: too few pairs; use an idle host or a longer TIME")
t.assertGreater(samples["cpu_seconds"], 0, "the kernel has not counted the monitor's processor time")

share = samples["cpu_seconds"] / ROUNDS_SECONDS
share_error = math.sqrt(samples["cpu_seconds"] * TICK_SECONDS) / ROUNDS_SECONDS  # as if the ticks were independent samples
speedups = [log_speedups(pair, "relative") for pair in pairs]
speed, speed_error = estimate([statistics.fmean(both) for both in speedups])
control, control_error = estimate([(first - second) / 2 for first, second in speedups])
raw, raw_error = estimate([statistics.fmean(log_speedups(pair, "seconds")) for pair in pairs])
ratio = math.exp(speed) * (1 - share)
error = math.hypot(speed_error, share_error)

print(f"ratio {ratio:.4f} (standard error {error:.4f}, {len(pairs)} pairs)", flush=True)
print(f"  processor time of the monitor: {share:.2%} ({share_error:.2%})", flush=True)
print(f"  speed of the file requests: {math.exp(speed):.4f} ({speed_error:.4f}), without the reference {math.exp(raw):.4f} ({raw_error:.4f})", flush=True)
print(f"  A/A control: {math.exp(control):.4f} ({control_error:.4f})", flush=True)
steady = samples["steady"]
print(f"  a batch of file requests takes {steady['seconds'] * 1000:.1f} ms, and the processor is {steady['idle']:.1%} idle", flush=True)
t.assertLess(steady["idle"], 0.05, "inconclusive: the load waits, which hides the monitor's cost")
t.assertLessEqual(abs(control), 3 * control_error, "inconclusive: the slices of one state differ")
t.assertGreaterEqual(raw + 3 * raw_error, speed - 3 * speed_error, "inconclusive: the monitor also slows the reference requests")
t.assertGreaterEqual(ratio + 2 * error, BOUND, "the monitor costs more than 1 %")
t.assertGreaterEqual(ratio - 2 * error, BOUND, "inconclusive: the ratio is within two standard errors of the bound; use an idle host or a longer TIME")
