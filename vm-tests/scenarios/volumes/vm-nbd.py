# A new volume is an NBD device, which the engine serves directly. Its crashes are only pauses, and I/O still fails in time if it hangs (R10).
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; mount "/srv/data" type="ext4"; }; unit "log.service"; hold-down "1s"; outage-budget "10s"
from volumes import create_copies, use_volume, wait_equal

TIMEOUT = 180
LOG = """[Service]
ExecStart=/bin/sh -c 'while :; do echo $$((n += 1)) >> /srv/data/log && sync /srv/data/log && echo $$n > /run/acknowledged; sleep 0.1; done'
"""
LOAD = "fio --name=load --filename=/srv/data/load --size=16M --direct=1 --ioengine=libaio --iodepth=32 --rw=randwrite --bsrange=4k-1m --verify=crc32c --verify_fatal=1 --verify_state_save=0"
ENGINE = "hotspare-replicate@data"


def acknowledged(node):
    return int(node.wait_until_succeeds("grep . /run/acknowledged", timeout=TIMEOUT))


def expect_failover(old, new, last):
    new.wait_for_unit("cluster-up.service", timeout=TIMEOUT)
    new.succeed(f"grep -qx {last} /srv/data/log")
    old.wait_until_fails("findmnt /srv/data || grep -s hotspare /sys/block/nbd*/backend", timeout=TIMEOUT)


for node in (witness, alpha, beta):
    node.start()
for node in (alpha, beta):
    use_volume(node, "log", LOG)
create_copies(alpha, beta, kind="ext4")
alpha.wait_for_unit("cluster-up.service", timeout=TIMEOUT)
wait_equal(alpha, beta, timeout=TIMEOUT)
t.assertRegex(alpha.succeed("readlink -f /dev/hotspare/data").strip(), r"^/dev/nbd\d{3}$")
t.assertIn("[none]", alpha.succeed("cat /sys/block/$(basename $(readlink -f /dev/hotspare/data))/queue/scheduler"))
alpha.succeed("grep -x 128 /sys/block/$(basename $(readlink -f /dev/hotspare/data))/queue/max_sectors_kb")

with subtest("udev identifies the file system, and systemd-tmpfiles runs only if it has a rule to apply"):
    alpha.succeed("udevadm settle; udevadm info -q symlink /dev/hotspare/data | grep by-uuid")
    t.assertEqual(alpha.get_unit_property("hotspare-tmpfiles@default.service", "ExecMainPID"), "0")
    alpha.succeed("echo 'd /srv/data/new' > /etc/tmpfiles.d/new.conf; systemctl restart hotspare-tmpfiles@default; test -d /srv/data/new")

with subtest("I/O does not pass through the device server"):
    server = alpha.get_unit_property("hotspare-volume@data.service", "MainPID")
    alpha.succeed(f"trap 'kill -CONT {server}' EXIT; kill -STOP {server}; timeout 5 dd if=/dev/hotspare/data of=/dev/null bs=64k count=4 iflag=direct")

with subtest("killing and restarting the engine under verified load causes no error"):
    alpha.succeed(f"systemd-run -q --unit=load --remain-after-exit sh -ec 'until test -e /run/stop; do {LOAD}; touch /run/verified; done'")
    for action in ("kill -s KILL", "restart", "kill -s KILL"):
        alpha.succeed("rm -f /run/verified")
        alpha.wait_for_file("/run/verified", timeout=TIMEOUT)
        alpha.succeed(f"systemctl {action} {ENGINE}")
    alpha.succeed("touch /run/stop")
    alpha.wait_until_succeeds("systemctl show -P SubState load | grep -E 'exited|failed'", timeout=TIMEOUT)
    t.assertEqual(alpha.get_unit_property("load", "Result"), "success")
    t.assertEqual(alpha.get_unit_property("hotspare-volume@data.service", "MainPID"), server)
    alpha.fail("journalctl -k -o cat | grep -E 'I/O error|EXT4-fs (error|warning)'")
    wait_equal(alpha, beta, timeout=TIMEOUT)
    alpha.succeed("hotspare-replicate verify data", timeout=TIMEOUT)

with subtest("a switchover removes the device"):
    last = acknowledged(alpha)
    alpha.succeed("hotspare switchover", timeout=TIMEOUT)
    expect_failover(alpha, beta, last)
    wait_equal(beta, alpha, timeout=TIMEOUT)

with subtest("attaching, engine restarts and a switchover cause no kernel errors"):
    t.assertIn("NBD_DISCONNECT", alpha.succeed("journalctl --sync; journalctl -k -o cat"))
    for node in (alpha, beta):
        lines = node.succeed("journalctl --sync; journalctl -k -o cat -p warning").splitlines()
        # The driver logs this warning for every disconnect.
        t.assertEqual([line for line in lines if "nbd" in line and "shutting down sockets" not in line], [])

for old, new, hangs in ((beta, alpha, False), (alpha, beta, True)):
    with subtest(f"a partitioned primary whose engine {'hangs' if hangs else 'runs'} learns of its successor, fails its I/O and stops without a reset"):
        boot, last = old.succeed("cat /proc/sys/kernel/random/boot_id"), acknowledged(old)
        old.block()
        if hangs:
            old.succeed(f"systemctl kill -s STOP {ENGINE}")
        old.succeed("systemd-run -q --unit=reader sh -ec 'while :; do dd if=/dev/hotspare/data of=/dev/null count=1 iflag=direct; sleep 1; done'")
        new.wait_for_unit("cluster-up.service", timeout=TIMEOUT)
        t.assertEqual(old.succeed("cat /proc/sys/kernel/random/boot_id"), boot)
        old.unblock()
        expect_failover(old, new, last)
        old.wait_until_succeeds("systemctl is-failed reader", timeout=TIMEOUT)
        wait_equal(new, old, timeout=TIMEOUT)
        old.fail("journalctl -k -o cat | grep -E 'BUG:|Oops|blocked for more than'")
