# The daemons that keep the lease and the addresses stay in memory while the primary swaps, so the group does not move.
# lab-machines: alpha
from machine_leads import SLOW, machine_leads, turns
from manual_pair import epoch

UNITS = ("hotspare-leased", "hotspare-arbiter", "hotspare-heartbeat", "cluster-address-1")


def main_pid(unit):
    return alpha.get_unit_property(f"{unit}.service", "MainPID")


def major_faults():
    return {unit: alpha.succeed(f"cut -d' ' -f1,12 /proc/{main_pid(unit)}/stat") for unit in UNITS}


alpha.data_mb = 400
machine_leads(alpha, beta, witness, client)
alpha.succeed("mkswap -q /dev/vdc; swapon /dev/vdc; sysctl -qw vm.swappiness=100")
before = major_faults()

with subtest("the machine swaps, and the kernel reclaims all that it can from the daemons"):
    alpha.succeed("mkdir /run/hog; mount -t tmpfs -o size=1000M hog /run/hog; head -c 950M < <(yes) > /run/hog/all", timeout=SLOW)
    t.assertGreater(int(alpha.succeed("awk '/^pswpout/ { print $2 }' /proc/vmstat")), 2000)
    for unit in UNITS:
        reclaim = f"/sys/fs/cgroup{alpha.get_unit_property(f'{unit}.service', 'ControlGroup')}/memory.reclaim"
        # A kernel may keep trying even when nothing is left to reclaim.
        status, output = alpha.execute(f"echo 1G | timeout 10 tee {reclaim} 2>&1")
        t.assertTrue(status == 124 or "temporarily unavailable" in output, output)
    alpha.succeed("umount /run/hog")
    alpha.wait_until_succeeds("hotspare status", timeout=SLOW)

with subtest("no daemon has waited for the disk"):
    t.assertEqual(major_faults(), before)
    for unit in UNITS:
        t.assertRegex(alpha.succeed(f"cat /proc/{main_pid(unit)}/status"), r"(?s)VmLck:\s+[1-9].*VmSwap:\s+0 ")
    t.assertEqual(epoch(alpha), 1)
    t.assertEqual(turns(client, alpha), ["alpha"])
