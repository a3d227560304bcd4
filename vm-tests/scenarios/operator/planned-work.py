# Planned work: a snapshot during a pause, a slow stop, maintenance with a following group, and a reboot that costs quorum.
# lab-config: hold-down "1s"
from fixtures.hiccups import REPLACE_PROGRAM

GROUP = 'group "app" { candidates "alpha" "beta"; follows "default"; hold-down "1s"; unit "app.service"; }'
UNITS = "/etc/systemd/system"


def reload_successor_during_stop():
    """Upgrades alpha's lease client while beta's nginx is stopping, and then lets that stop end."""
    journal = f"journalctl -S {alpha.succeed('date +@%s.%6N').strip()} -u hotspare-leased"
    alpha.succeed(REPLACE_PROGRAM, "systemctl kill -s HUP hotspare-leased")
    alpha.wait_until_succeeds(f"{journal} | grep 'default: delaying the reload'")
    beta.succeed("echo > /run/go")
    alpha.wait_until_succeeds(f"{journal} | grep 'default: resumed the lease'")
    alpha.wait_for_unit("app.service")
    t.assertEqual(client.succeed("curl -sf --max-time 5 http://vip/who").strip(), "alpha")


start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("hotspare status")

with subtest("a primary that is frozen during a pause takes its role back"):
    alpha.succeed("hotspare pause")
    beta.wait_until_succeeds("hotspare status --json | jq -e .paused")
    alpha.freeze()
    # Ask a voter: a standby also shows no holder while its view of the voters is out of date.
    witness.wait_until_succeeds("""hotspare status --json | jq -e '.[0].groups[] | select(.name == "default").holder == null'""")
    alpha.thaw()
    alpha.wait_until_succeeds("""hotspare status --json | jq -e '.paused and .groups[0].role == "primary"'""")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "alpha")
    alpha.succeed("hotspare resume")
    alpha.wait_until_succeeds("hotspare status")

with subtest("a following group is added"):
    for node in (witness, alpha, beta):
        node.succeed(
            f"printf '[Service]\\nExecStart=sleep infinity\\n' > {UNITS}/app.service;"
            f"echo '{GROUP}' >> /etc/hotspare/cluster.kdl; hotspare apply"
        )
    alpha.wait_until_succeeds("hotspare status")

with subtest("refused maintenance moves nothing"):
    beta.succeed("systemctl stop cluster-standby@app.target")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep -A6 ^app | grep 'beta (not ready'")
    alpha.fail("hotspare out")
    alpha.require_unit_state("nginx.service")
    beta.succeed("systemctl start cluster-standby@app.target")
    alpha.wait_until_succeeds("hotspare status")

with subtest("maintenance moves a group and its follower"):
    t.assertNotIn("quorum", alpha.succeed("hotspare out 2>&1"))
    beta.require_unit_state("nginx.service")
    beta.require_unit_state("app.service")
    alpha.succeed("hotspare out --check; hotspare back")
    alpha.wait_until_succeeds("hotspare status")

with subtest("a switchover names the unit that is slow to stop, and survives a reload"):
    beta.succeed(
        f"mkfifo /run/go; mkdir -p {UNITS}/nginx.service.d;"
        f"printf '[Service]\\nTimeoutStopSec=300\\nExecStop=cat /run/go\\n' > {UNITS}/nginx.service.d/slow.conf; systemctl daemon-reload"
    )
    alpha.succeed("systemd-run -q -p StandardOutput=file:/run/switchover hotspare switchover")
    alpha.wait_until_succeeds("grep 'waiting for nginx.service to stop on beta' /run/switchover")
    reload_successor_during_stop()
    alpha.wait_until_succeeds("grep -E '^(this node|alpha) is (now )?primary' /run/switchover")

with subtest("a switchover that is requested on the primary survives a reload of the successor"):
    alpha.wait_until_succeeds("hotspare status")
    alpha.succeed("hotspare switchover default")
    beta.wait_for_unit("app.service")
    beta.wait_until_succeeds("hotspare status")
    beta.succeed("systemd-run -q -p StandardOutput=file:/run/switchover hotspare switchover default")
    alpha.wait_until_succeeds("systemctl show -P ActiveState cluster-lease | grep -x activating")
    reload_successor_during_stop()
    beta.wait_until_succeeds("grep 'alpha is now primary' /run/switchover")

with subtest("maintenance and a reboot warn when quorum depends on this node"):
    witness.crash()
    warning = "loses quorum and nothing can fail over while beta is down (unreachable voters: witness)"
    t.assertIn(warning, beta.wait_until_fails("hotspare out --check"))
    alpha.wait_until_succeeds("hotspare what-if lost beta | grep '1 of 3'")
    t.assertIn(warning, beta.succeed("hotspare out 2>&1"))
    beta.succeed("mkdir -p /var/log/journal; journalctl --flush")
    beta.reboot()
    t.assertIn(warning, beta.succeed("journalctl -o cat -p emerg"))
