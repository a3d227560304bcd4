# A guest that is paused with its clocks stopped serves again when it resumes: for at most 33/48 of a lease, and less if it hears its peers.
# lab-machines: alpha
# lab-kernel: release
# lab-config: hold-down "1s"; moves-per-hour 0
# lab-slow: yes
import re
import time

from machine_leads import SLOW

# Prints the guest's uptime when the group is frozen or its last process has gone, without starting a program.
WATCH = """exec 3<> <(:)
while { read -r _ populated; read -r _ frozen; } < /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events && ((populated && !frozen)); do read -t 0.05 -u 3; done
read -r now _ < /proc/uptime
echo $now > /run/ended
"""


def uptime():
    return float(alpha.succeed("cat /proc/uptime").split()[0])


def overlap(is_cut_off):
    """Pauses alpha until beta serves, and returns for how long alpha's processes ran after that."""
    beta.succeed("! systemctl is-active cluster-lease || hotspare switchover --to alpha", timeout=SLOW)
    alpha.wait_for_unit("cluster-up.service", timeout=SLOW)
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", SLOW)
    alpha.succeed("rm -f /run/ended; systemd-run -q -p Type=exec bash /root/watch")
    began = time.monotonic()
    before = uptime()
    alpha.monitor("stop")
    if is_cut_off:
        alpha.block()
    beta.wait_for_unit("cluster-up.service", timeout=SLOW)
    alpha.monitor("cont")
    t.assertLess(uptime() - before, time.monotonic() - began - LEASE / 2, "the guest's clock kept running")
    seconds = float(alpha.wait_until_succeeds("grep . /run/ended", SLOW)) - before
    log.info(f"active for {seconds:.2f} s after the pause, with a lease of {LEASE} s")
    alpha.fail("ip -o addr show to 192.0.2.100 | grep .")
    alpha.unblock()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'", SLOW)
    beta.require_unit_state("cluster-primary.target")
    return seconds


for node in (alpha, beta, witness):
    node.start()
status = beta.wait_until_succeeds("hotspare status -v", 2 * SLOW)
LEASE = int(re.search(r"of (\d+) ms left", status)[1]) / 1000
alpha.copy_text("/root/watch", WATCH)

with subtest("cut off, it is frozen by 38/48 of the lease"):
    t.assertTrue(LEASE * 20 / 48 < overlap(is_cut_off=True) < LEASE * 38 / 48)

with subtest("connected, it stops by its next renewal"):
    t.assertLess(overlap(is_cut_off=False), LEASE * 13 / 48)
