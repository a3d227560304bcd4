# A service that hangs is found by a probe: the node gives the role up with the reason and abstains, the other leads. One bad
# answer moves nothing. A role is up when its probes are good.
# lab-config: probe "http" "http://127.0.0.1/who" interval="200ms" timeout="500ms" rise=2 fall=3; probe "exec" "/bin/sh" "-c" "test ! -e /run/sick && ! (test -e /run/once && mkdir /tmp/was-bad)" interval="200ms" fall=2
# lab-unhealthy: alpha is in neither role
NGINX = "/run/systemd/system/nginx.service.d"
for node in (alpha, beta):
    node.start()
    node.succeed(f"mkdir -p {NGINX}; printf '[Service]\\nTimeoutStopSec=2\\n' > {NGINX}/stop.conf; systemctl daemon-reload")
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")

with subtest("the role is up when the probes are good, and they run as nobody in particular"):
    for unit in ("cluster-probe-1.service", "cluster-probe-2.service"):
        alpha.require_unit_state(unit)
        beta.require_unit_state(unit, "inactive")
        alpha.fail(f"test $(stat -c %u /proc/$(systemctl show -p MainPID --value {unit})) = 0")
    up = alpha.succeed("journalctl -o short-unix --no-pager | grep -E 'Started cluster-probe|is up\\.$|primary in epoch 1'")
    assert up.index("cluster-probe-2") < up.index("primary in epoch 1"), up

with subtest("one bad answer moves nothing"):
    alpha.succeed("touch /run/once")
    alpha.wait_until_succeeds("journalctl -o cat --no-pager -u cluster-probe-2 | grep '1 of 2 in a row'")
    alpha.succeed("rm /run/once")
    alpha.wait_until_succeeds("systemctl show -p StatusText --value cluster-probe-2 | grep -x healthy")
    assert "primary     alpha (epoch 1" in alpha.succeed("hotspare status -v || true")

with subtest("a package stops the service and starts it later: the probe finds nobody, and nothing moves"):
    alpha.succeed("systemctl stop nginx.service")
    alpha.wait_until_succeeds("(! hotspare status -v) | grep 'cluster-probe-1.service fails.*refused'")
    alpha.succeed("systemctl start nginx.service")
    alpha.wait_until_succeeds("systemctl is-active cluster-probe-1.service")
    assert "primary     alpha (epoch 1" in alpha.succeed("hotspare status -v || true")

with subtest("the service hangs: the probe notices, the other node leads, and this one says why"):
    alpha.succeed("systemctl kill -s STOP nginx.service")
    beta.wait_for_unit("cluster-primary.target")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "beta")
    said = alpha.succeed("journalctl -o cat --no-pager MESSAGE_ID=45d48b356a234918af6cc15555a42bb9 HOTSPARE_GROUP=default")
    assert "http http://127.0.0.1/who failed 3 times in a row" in said, said
    alpha.wait_for_unit("cluster-standby.target")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'backing off for another'")

with subtest("a probe fails on the last candidate, which restarts the service in place"):
    alpha.succeed("systemctl stop cluster-standby.target")
    beta.wait_until_succeeds("hotspare status --json | grep not-standby")
    pid = beta.get_unit_property("nginx.service", "MainPID")
    beta.succeed("touch /run/sick")
    beta.wait_until_succeeds("journalctl -o cat --no-pager MESSAGE_ID=c5d31d8b7a6c4cf39eff514a7cc2b6ff | grep .")  # NOBODY_LEFT
    beta.succeed("rm /run/sick")
    beta.wait_until_succeeds(f"systemctl show -P MainPID nginx.service | grep -vx -e 0 -e {pid}")
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[0] | .role == \"primary\" and .stopped == []'")

with subtest("what the client saw: one node at a time"):
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who")
    client.succeed("systemctl stop watcher")
    import json

    seen = json.loads(client.succeed("cat /tmp/seen"))
    log.info(f"turns: {seen['turns']}")
    t.assertEqual(seen["turns"][:2], ["alpha", "beta"])
