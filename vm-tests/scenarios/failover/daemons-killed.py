# hotspare-gate killed, hotspare-leased killed, both killed, on the primary: at worst a failover, and the services of the
# old primary are dead before the other side starts.
# The lease outlasts a restart on a busy host, but ends before the watchdog revives a stopped lease client.
# lab-config: outage-budget "3500ms"
import json

start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")


def leads(node, other):
    node.wait_until_succeeds("hotspare status --json | grep '\"role\": \"primary\"'")
    other.wait_for_unit("cluster-standby.target")
    other.fail("systemctl is-active nginx.service")
    other.fail("ip -o addr show to 192.0.2.100 | grep .")
    node.wait_until_succeeds(f"(hotspare status -v || true) | grep '{other.name} (ready)'")


with subtest("leased killed on the primary: it takes its lease up again and nothing moves"):
    pid = alpha.get_unit_property("nginx.service", "MainPID")
    alpha.succeed("systemctl kill -s KILL hotspare-leased.service")
    alpha.wait_until_succeeds("journalctl -o cat _SYSTEMD_UNIT=hotspare-leased.service | grep 'resumed the lease of epoch 1'")
    alpha.wait_until_succeeds("hotspare status --json | grep '\"role\": \"primary\"'")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
    assert "primary     alpha (epoch 1" in alpha.wait_until_succeeds("hotspare status -v || true")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")

with subtest("the gate killed on the primary: the role moves, in order"):
    alpha.succeed("systemctl kill -s KILL cluster-lease.service")
    leads(beta, alpha)
    assert "the gate exited unexpectedly" in alpha.succeed("hotspare events")

with subtest("both killed on the primary: the restarted lease client releases the term, and either node begins the next"):
    beta.succeed("systemctl kill -s KILL cluster-lease.service hotspare-leased.service")
    holder = alpha.wait_until_succeeds("hotspare status --json | jq -er '.groups[0] | select(.epoch > 2) | .holder'").strip()
    primary, standby = {"alpha": (alpha, beta), "beta": (beta, alpha)}[holder]
    leads(primary, standby)

with subtest("both stopped on the primary: the watchdog or the lease's end, whichever is first"):
    primary.succeed("systemctl kill -s STOP hotspare-leased.service")
    standby.wait_until_succeeds("hotspare status --json | grep '\"role\": \"primary\"'")
    primary.succeed("systemctl kill -s CONT hotspare-leased.service")
    leads(standby, primary)

with subtest("what the client saw: the nodes in turn, never two at a time"):
    client.succeed("systemctl stop watcher")
    seen = json.loads(client.succeed("cat /tmp/seen"))
    log.info(f"longest outage: {seen['outage_ms']:.0f} ms")
    t.assertEqual(seen["turns"], ["alpha", "beta", "alpha", "beta"] if primary is alpha else ["alpha", "beta", "alpha"])
