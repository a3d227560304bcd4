# Paused on one node, nothing moves by itself on any, also after a reboot and a power cut; an operator still moves it.
# lab-config: outage-budget "5s"
# lab-unhealthy: alpha is backing off after its service failed
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")

with subtest("paused, and moved away by an operator at once, while the service takes its time to stop: the other one leads"):
    slow = "/run/systemd/system/nginx.service.d/slow.conf"
    alpha.succeed(f"mkfifo /run/go; mkdir -p $(dirname {slow}); printf '[Service]\\nExecStop=\\nExecStop=/bin/sh -c \"touch /run/stopping; read go < /run/go\"\\n' > {slow}; systemctl daemon-reload")
    alpha.succeed("hotspare pause; systemd-run -q --unit=moves hotspare switchover")
    alpha.wait_for_file("/run/stopping")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep '^paused: automatic failover is disabled'")
    alpha.succeed(f"echo > /run/go; rm {slow}")
    beta.wait_for_unit("cluster-up.service")
    alpha.wait_until_succeeds("journalctl -o cat --no-pager -u moves | grep 'beta is now primary'")

with subtest("and back, long after the pause"):
    alpha.wait_for_unit("cluster-standby.target")
    alpha.succeed("systemctl daemon-reload")
    beta.succeed("hotspare switchover")
    alpha.wait_for_unit("cluster-up.service")
    beta.wait_for_unit("cluster-standby.target")
    beta.succeed("hotspare resume")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")

with subtest("every candidate hears of it, and keeps its lease"):
    beta.succeed("hotspare pause")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep '^paused: automatic failover is disabled'")
    alpha.require_unit_state("cluster-primary.target")

with subtest("a restarted daemon and a rebooted standby remember"):
    alpha.succeed("systemctl restart hotspare-leased")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep '^paused: automatic failover is disabled'")
    beta.reboot()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep '^paused: automatic failover is disabled'")

with subtest("an operator stops the role: it is told as that, and not as a service that ran without it"):
    alpha.wait_until_succeeds("hotspare status --json | jq -e 'all(.groups[0].voters[]; .answering and .silent_ms < 400)'")  # or beta's return is the last news
    alpha.succeed("systemctl start cluster-standby.target")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'standby: automatic failover is paused$'")
    alpha.succeed("(hotspare status -v || true) | grep 'last .*: the primary target was stopped on this node$'")
    alpha.succeed("hotspare switchover --to alpha")
    alpha.wait_for_unit("cluster-up.service")

with subtest("the primary loses its power: nobody takes over"):
    alpha.crash()
    beta.wait_until_succeeds("(hotspare status -v || true) | sed -n '/^default /,/^$/p' | grep 'primary     none'")
    beta.wait_until_succeeds("hotspare-heartbeat listen --once | grep '192.0.2.1 ' | grep dead")
    beta.require_unit_state("cluster-standby.target")
    beta.fail("systemctl is-active cluster-lease.service")

with subtest("an operator moves it all the same"):
    beta.succeed("hotspare switchover")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "beta")

with subtest("resumed, it moves again"):
    alpha.start()
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep '^paused: automatic failover is disabled'")
    alpha.wait_for_unit("cluster-standby.target")
    alpha.succeed("hotspare resume")
    beta.wait_until_fails("(hotspare status -v || true) | grep '^paused'")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")
    beta.crash()
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "alpha")

with subtest("a service fails for good while paused: it stays down, and nobody forgets, not even a restarted daemon"):
    beta.start()
    beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
    alpha.succeed("hotspare pause; mkdir -p /run/systemd/system/nginx.service.d; printf '[Service]\\nRestart=no\\n' > /run/systemd/system/nginx.service.d/no.conf; systemctl daemon-reload")
    alpha.succeed("systemctl kill -s KILL nginx.service")
    alpha.wait_until_succeeds("hotspare events | grep 'failover is paused, so it stays down'")
    alpha.succeed("systemctl restart hotspare-leased")
    alpha.wait_until_succeeds("hotspare events | grep -c 'failover is paused, so it stays down' | grep -x 2")
    alpha.require_unit_state("cluster-primary.target")
    beta.require_unit_state("cluster-standby.target")

with subtest("resumed, the group moves; mended meanwhile, it would not have"):
    beta.wait_until_succeeds("(hotspare status -v || true) | grep '^paused'")
    alpha.succeed("hotspare resume")
    beta.wait_for_unit("cluster-primary.target")
    beta.wait_until_fails("(hotspare status -v || true) | grep '^paused'")
    main = beta.get_unit_property("nginx.service", "MainPID")
    beta.succeed("hotspare pause; systemctl kill -s KILL --kill-whom=main nginx.service")
    beta.wait_until_succeeds(f"systemctl show -P MainPID nginx.service | grep -vx {main}")
    beta.execute("systemctl reset-failed nginx.service; systemctl start nginx.service")
    looked = "(journalctl --no-pager -o cat -u hotspare-leased.service | grep -c 'default: no unit of the group is in the failed state' || true)"
    before = int(beta.succeed(looked))
    beta.succeed("hotspare resume")
    beta.wait_until_succeeds(f"{looked} | grep -x {before + 1}")
    beta.succeed("systemctl is-active cluster-primary.target nginx.service")
