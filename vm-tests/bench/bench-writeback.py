# The write-back of closed files keeps 0.95 of the rates of commits and of bulk writes, and 0.8 of that of unpacking small files.
# It is stopped with SIGSTOP in every other run. Each run ends with a flush, except that of unpacking, which is measured both ways.
# SAMPLES (8) sets the number of pairs of runs.
# lab-packages: postgresql-17 openssh-server rsync e2fsprogs libnbd-bin fuse3 jq
# lab-unhealthy: the benchmark's database is no unit of the group
import os
import re
import statistics
import time

from data_site import DATA, SETUP, DataSite, run

SAMPLES = int(os.environ.get("SAMPLES") or 8)
AS_POSTGRES = "cd /; runuser -u postgres -- /usr/lib/postgresql/17/bin"
SIGNAL = "systemctl kill -s {} hotspare-writeback@srv-data.service"
UNPACK = f"tar -C {DATA}/scratch -xf /root/files.tar"


def speed(command):
    began = time.monotonic()
    alpha.succeed(command, timeout=120)
    return 1 / (time.monotonic() - began)


def commits():
    return float(re.search(r"tps = ([\d.]+)", alpha.succeed(f"{AS_POSTGRES}/pgbench -p 5500 -n -c 4 -T 2"))[1])


LOADS = {
    "commits": (0.95, commits),
    "bulk writes": (0.95, lambda: speed(f"for n in 1 2 3 4; do head -c 25M /dev/zero > {DATA}/scratch/$n; done; sync -f {DATA}")),
    "unpacking and a flush": (0.8, lambda: speed(f"{UNPACK}; sync -f {DATA}")),
    "unpacking": (0.8, lambda: speed(UNPACK)),
}

alpha.system_calls = ["fanotify_init", "fanotify_mark", "open_by_handle_at"]
DataSite(alpha, beta, witness)
alpha.succeed("printf '[Service]\\nExecStart=sleep infinity\\n' > /etc/systemd/system/app.service; systemctl daemon-reload; systemctl restart app")
run(alpha, f"{SETUP} --data {DATA} --size 600M --ignore-differences --yes")
alpha.succeed(f"install -d -o postgres {DATA}/db; {AS_POSTGRES}/initdb --no-sync {DATA}/db", timeout=120)
alpha.succeed(f"{AS_POSTGRES}/pg_ctl -D {DATA}/db -o '-p 5500' -l /tmp/db.log start; {AS_POSTGRES}/pgbench -p 5500 -q -i -s 4", timeout=120)
alpha.succeed("mkdir /root/files; cd /root/files; head -c 40M /dev/urandom | split -a 4 -b 2k; tar -cf /root/files.tar .; rm -r /root/files", timeout=120)

results = {}
for name, (bound, load) in LOADS.items():
    rates = {"CONT": [], "STOP": []}
    for turn in range(SAMPLES):
        for signal in sorted(rates, reverse=bool(turn % 2)):
            alpha.succeed(SIGNAL.format("CONT"), f"rm -rf {DATA}/scratch; mkdir {DATA}/scratch; sync -f {DATA}; sleep 0.5", SIGNAL.format(signal), timeout=120)
            rates[signal].append(load())
    ratios = [on / off for on, off in zip(rates["CONT"], rates["STOP"], strict=True)]
    results[name] = statistics.geometric_mean(ratios) >= bound
    print(f"{name}: ratio {statistics.geometric_mean(ratios):.3f} (standard error {statistics.stdev(ratios) / SAMPLES**0.5:.3f})", flush=True)
alpha.succeed(SIGNAL.format("CONT"))
t.assertTrue(all(results.values()), results)
