# During a backup of a 10 GiB volume, pgbench keeps 0.8 of its rate, no commit waits 200 ms, and the engine does not grow.
# The image is then restored. The replicas and the image need 22 GiB of the host's disk.
# lab-packages: openssh-server rsync e2fsprogs libnbd-bin fuse3 postgresql-17
import re
import tempfile
import threading
import time
from pathlib import Path

from cluster import LAB
from data_site import DATA, SETUP, DataSite, run

PROGRAMS = "/usr/lib/postgresql/17/bin"
UNIT = f"[Service]\nType=notify\nUser=postgres\nKillSignal=SIGINT\nKillMode=mixed\nExecStart={PROGRAMS}/postgres -D {DATA}/db\n"
MEMORY = "awk '/VmHWM/ { print $2 }' /proc/$(systemctl show -P MainPID hotspare-replicate@data)/status"
BALANCED = "SELECT sum(delta) = (SELECT sum(abalance) FROM pgbench_accounts) FROM pgbench_history"


def watch_host():
    """Records the processor time that a hypervisor has withheld, because that also pauses transactions."""
    while alpha.process:
        steal.append((time.time(), int(Path("/proc/stat").read_text().split()[8]) * 10))
        time.sleep(0.05)


def pgbench():
    """Returns the rate, and the longest transaction in milliseconds."""
    output = alpha.succeed("cd $(mktemp -d); pgbench -U postgres -nl -c 4 -T 10 postgres; cut -d' ' -f3,5,6 * | sort -n | tail -n 1")
    longest, seconds, microseconds = map(int, output.split()[-3:])
    end = seconds + microseconds / 1e6
    totals = [total for at, total in steal if at > end - longest / 1e6 - 0.05 and at < end + 0.1] or [0]
    log.info(f"longest transaction: {longest / 1000:.0f} ms, with {totals[-1] - totals[0]} ms of steal time")
    return float(re.search(r"tps = ([\d.]+)", output)[1]), longest / 1000


def summarise(runs):
    return sum(rate for rate, _ in runs) / len(runs), max(longest for _, longest in runs)


with tempfile.TemporaryDirectory(dir=LAB) as one, tempfile.TemporaryDirectory(dir=LAB) as two:
    alpha.binds, beta.binds = ([f"{it}:/var/lib/hotspare-volumes"] for it in (one, two))
    DataSite(alpha, beta, witness)
    for node in (alpha, beta):
        node.copy_text("/etc/systemd/system/app.service", UNIT)
        node.succeed("systemctl daemon-reload; systemctl stop app postgresql@17-main")
    # A commit waits while a new log segment is filled with zeros, which at 16 MiB would pass for a pause.
    alpha.succeed(f"chown postgres {DATA}; runuser -u postgres -- {PROGRAMS}/initdb --wal-segsize=1 {DATA}/db; systemctl start app")
    alpha.succeed("pgbench -U postgres -qi -s 20 postgres")
    run(alpha, f"{SETUP} --data {DATA} --size 10G")
    steal = []
    threading.Thread(target=watch_host, daemon=True).start()
    pgbench()  # warms the caches

    plain, during = [pgbench(), pgbench()], []
    before = int(beta.succeed(MEMORY))
    beta.succeed("systemd-run -q --unit=backup hotspare volume backup data --to /var/lib/hotspare-volumes/image")
    while beta.execute("systemctl is-active backup")[0] == 0:
        during.append(pgbench())
        alpha.succeed("hotspare status")
    growth = (int(beta.succeed(MEMORY)) - before) / 1024
    plain += [pgbench(), pgbench()]

    # The backup has ended during the last run.
    share = summarise(during[:-1])[0] / summarise(plain)[0]
    longest = summarise(during)[1]
    log.info(f"{share:.2f} of {summarise(plain)[0]:.0f} transactions/s for about {len(during) * 10} s; the engine grew by {growth:.1f} MiB")
    log.info(f"longest transaction: {longest:.0f} ms, and {summarise(plain)[1]:.0f} ms without a backup")

    beta.succeed("hotspare volume restore data --yes --discard --from /var/lib/hotspare-volumes/image", timeout=900)
    t.assertEqual(beta.succeed(f"psql -U postgres -Atc '{BALANCED}'").strip(), "t")
    beta.wait_until_succeeds("hotspare status", timeout=30)
    t.assertGreaterEqual(share, 0.8)
    t.assertLess(longest, 200)
    t.assertLess(growth, 8)
