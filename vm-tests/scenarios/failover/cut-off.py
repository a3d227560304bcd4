# The primary is cut off from everyone, with a busy service that ignores SIGTERM: it is frozen and answers nobody when the
# other side starts. When the cut heals it is killed. A cut on one of two networks changes nothing.
# lab-nixos: yes
import json

for node in (alpha, beta):
    node.start()
    node.succeed("mkdir -p /run/systemd/system/nginx.service.d")
    node.succeed("printf '[Service]\\nExecStartPost=/bin/sh -c \"trap \\\\\"\\\\\" TERM; while :; do :; done &\"\\n' > /run/systemd/system/nginx.service.d/stubborn.conf")
    node.succeed("systemctl daemon-reload")
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")

with subtest("one network of two is cut: nothing moves"):
    alpha.block_network(2)
    beta.wait_until_succeeds("hotspare-heartbeat listen --once | grep '198.51.100.1 ' | grep dead")
    alpha.require_unit_state("cluster-primary.target")
    alpha.unblock_network(2)
    beta.wait_until_succeeds("hotspare-heartbeat listen --once | grep '198.51.100.1 ' | grep 'alive, receives our heartbeats'")
    assert "primary     alpha (epoch 1" in alpha.succeed("hotspare status -v || true")

with subtest("cut off from everyone: the other side leads, and by then nothing runs here"):
    client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")
    alpha.block()
    beta.wait_for_unit("cluster-lease.service")
    alpha.fail("ip -o addr show to 192.0.2.100 | grep .")
    alpha.succeed("grep -x 'frozen 1' /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events")
    beta.wait_until_succeeds("hotspare status --json | grep '\"role\": \"primary\"'")
    alpha.wait_until_succeeds("(hotspare status || true) | grep -z 'CUT OFF.*suspended'")

with subtest("the cut heals: its group is killed, and it is standby"):
    alpha.unblock()
    alpha.wait_for_unit("cluster-standby.target")
    alpha.succeed("! grep 'populated 1' /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events")
    assert "killing all processes of the group" in alpha.succeed("hotspare events")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")
    beta.require_unit_state("cluster-primary.target")
    client.succeed("systemctl stop watcher")
    seen = json.loads(client.succeed("cat /tmp/seen"))
    log.info(f"outage seen by the client: {seen['outage_ms']:.0f} ms")
    t.assertEqual(seen["turns"], ["alpha", "beta"])

with subtest("the arbiter is lost: nothing moves, and the standby says what that means"):
    witness.crash()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'witness (unreachable for'")
    beta.require_unit_state("cluster-primary.target")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta would lose quorum and stop'")
