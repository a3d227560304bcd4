# Reload signals kill no daemon and cost no lease, even if they arrive during a reload.
# lab-config: outage-budget "6s"; boot-grace "2s"
from fixtures.hiccups import REPLACE_PROGRAM, protected, undisturbed

DAEMONS = "hotspare-leased hotspare-arbiter"
start_all()
primary, standby = protected(alpha, beta)

with undisturbed(primary, standby, f"nginx {DAEMONS}"):
    # The pauses vary, so that the signals meet every stage of the exec and of the start.
    primary.succeed(f"pids=$(systemctl show -P MainPID {DAEMONS}); for n in $(seq 300); do ((n % 5)) || {{ {REPLACE_PROGRAM}; }}; kill -HUP $pids; sleep 0.0$((n % 4))$((n % 7)); done")

starts = primary.succeed("journalctl -b -o cat -u hotspare-leased | grep -c 'default: resumed the lease'")
t.assertGreater(int(starts), 10, "the signals caused hardly any reload")

with subtest("a reload of the same program keeps the instance"), undisturbed(primary, standby, f"nginx {DAEMONS}"):
    journal = f"journalctl -o cat -S {primary.succeed('date +@%s.%6N').strip()} -u hotspare-leased"
    primary.succeed("systemctl kill -s HUP hotspare-leased")
    primary.wait_until_succeeds(f"{journal} | grep 'loaded configuration'")
    t.assertNotIn("resumed the lease", primary.succeed(journal))

OTHERS = "cluster-lease hotspare-backstop hotspare-converge hotspare-footprint"
with subtest("the daemons that have nothing to reload ignore the signal"), undisturbed(primary, standby, f"nginx {OTHERS}"):
    primary.succeed(f"systemctl kill --kill-whom=main --signal=HUP {OTHERS}; sleep 2; systemctl is-active cluster-up")
