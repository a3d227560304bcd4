# With default settings, PostgreSQL and unsynced files survive every order of a shutdown, as they do on one machine.
# lab-stock: trixie postgresql rsync e2fsprogs xfsprogs btrfs-progs kmod
# lab-machines: alpha beta
# lab-slow: yes
from databases.stock_postgresql import DATA, SETUP, UNIT, assert_no_commit_lost, prepare, start_writer
from fixtures.hiccups import IS_FROZEN, protected
from fixtures.shutdown import install_slow_service, power_off

LAST_START = "grep -E 'database system was (shut down|interrupted)' /var/log/postgresql/*.log | tail -n 1"

for node in (alpha, beta):
    install_slow_service(node, DATA)
start_all()
prepare(alpha, beta, witness)
start_writer(client)


def write_files(node, stop_seconds):
    node.succeed(f"echo {stop_seconds} > /run/stop-seconds; cd {DATA}; rm -f upload* state; sync -f .")
    node.succeed(f"for n in $(seq 20); do echo content > {DATA}/upload$n; done")


def assert_stopped_cleanly(node):
    assert_no_commit_lost(client, node)
    t.assertEqual(node.succeed(f"cat {DATA}/upload* {DATA}/state").split(), ["content"] * 20 + ["saved"])
    t.assertIn("was shut down", node.succeed(LAST_START))


with subtest("control: one machine"):
    alpha.succeed("systemctl start slow")
    write_files(alpha, 3)
    alpha.reboot()
    alpha.wait_for_unit(UNIT)
    assert_stopped_cleanly(alpha)

alpha.succeed(f"{SETUP} --unit slow.service --witness witness --data {DATA} --disk /dev/vdb 2>&1", timeout=600)

with subtest("all nodes at once, with a stop that takes a minute"):
    primary, standby = protected(alpha, beta)
    write_files(primary, 60)
    power_off(primary, standby, witness)
    for node in (witness, standby, primary):
        node.wait_for_unit("hotspare-arbiter.service", timeout=180)
    assert_stopped_cleanly(protected(alpha, beta)[0])

for is_witness_first in (True, False):
    with subtest(f"one node after the other, beginning with the {'witness' if is_witness_first else 'standby'}"):
        primary, standby = protected(alpha, beta)
        others = (witness, standby) if is_witness_first else (standby, witness)
        for node in others:
            power_off(node)
        assert_no_commit_lost(client, primary)
        write_files(primary, 3)
        power_off(primary)
        for node in (*others, primary):
            node.wait_for_unit("hotspare-arbiter.service", timeout=180)
        assert_stopped_cleanly(protected(alpha, beta)[0])

with subtest("a primary that is killed during its shutdown does not wait for its dead volume"):
    primary, standby = protected(alpha, beta)
    write_files(primary, 3)
    primary.block()
    primary.wait_until_succeeds(IS_FROZEN)  # the device server now has no chance to remove its device
    power_off(primary)
    standby.wait_for_unit("cluster-up.service", timeout=180)
    assert_no_commit_lost(client, standby)
    primary.succeed("journalctl -b -1 -o cat -u hotspare-volume-end@data | grep 'stale device'")
    protected(alpha, beta)
