# The primary is cut off for a moment. A short cut changes nothing at all, and a longer one takes the addresses off and puts them
# back, and restarts nothing. A still longer one is a near miss.
# lab-config: outage-budget "26s"
import json

start_all()
alpha.wait_for_unit("cluster-primary.target", timeout=60)
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
pids = {unit: alpha.get_unit_property(unit, "MainPID") for unit in ("nginx.service", "cluster-lease.service", "cluster-address-1.service")}
BEGIN_STOP, RESUMED, KILL = "c85e887e82f9459d820c4a475cf79f49", "b80ac1de929a41270f2ee7697f851687", "888e259efb18a580161484c113c60d5a"


def told(message_id):
    return int(alpha.succeed(f"journalctl -o cat --no-pager MESSAGE_ID={message_id} | grep -c . || true"))


def left():
    groups = json.loads(alpha.succeed("hotspare status --json"))["groups"]
    return next(group["left_ms"] for group in groups if group["name"] == "default")


def unchanged():
    for unit, pid in pids.items():
        t.assertEqual(alpha.get_unit_property(unit, "MainPID"), pid, unit)
    assert "primary     alpha (epoch 1" in alpha.succeed("hotspare status -v || true")
    t.assertEqual(told(KILL), 0)


with subtest("a short cut: renewals are missed, and nothing happens"):
    alpha.block()
    while left() > 11000:  # of 17.1 s; the addresses go when 6.1 s are left
        pass
    alpha.unblock()
    while left() < 16000:
        pass
    t.assertEqual(told(BEGIN_STOP), 0)
    unchanged()

with subtest("before the kill deadline: the addresses go and come back, nothing is restarted"):
    alpha.block()
    alpha.wait_until_succeeds(f"journalctl -o cat --no-pager MESSAGE_ID={BEGIN_STOP} | grep .")
    alpha.unblock()
    alpha.wait_until_succeeds(f"journalctl -o cat --no-pager MESSAGE_ID={RESUMED} | grep .")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "alpha")
    unchanged()

with subtest("after the deadline of the reset: the group is suspended and resumes, and both candidates report the near miss and stay OK"):
    alpha.block()
    alpha.wait_until_succeeds("grep -x 1 /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.freeze")
    alpha.succeed("sleep 2")  # one step of the timetable
    alpha.unblock()
    for node in (alpha, beta):
        node.wait_until_succeeds("hotspare status | grep -E 'short of a failover .*outage-budget \"3[0-9]s\"'")
    t.assertLess(json.loads(alpha.succeed("hotspare status --json"))["groups"][0]["lease_margin_ms"], 4000)
    unchanged()
