# With `on-quorum-loss "kill"`, a primary that is cut off kills its group before the standby starts, and becomes a standby at once.
# lab-config: on-quorum-loss "kill"
from fixtures.hiccups import blackout, protected

start_all()
primary, standby = protected(alpha, beta)

with blackout(primary):
    standby.wait_for_unit("cluster-lease.service")
    primary.fail("ip -o addr show to 192.0.2.100 | grep .")
    primary.fail("grep 'populated 1' /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events")
    primary.wait_for_unit("cluster-standby.target")
    primary.wait_until_succeeds("(hotspare status -v || true) | grep 'default  standby: no quorum: 1 of 3 voters answer'")
    events = primary.succeed("hotspare events")
    t.assertIn("no majority of the voters renewed it in time", events)
    t.assertIn("killing all processes of the group", events)

t.assertEqual(protected(alpha, beta), (standby, primary))
