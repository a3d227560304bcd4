# What people and packages do to a unit of the role: stopped or restarted by hand it alone stops or restarts, and nothing
# moves. Stopping the target gives the role back, restarting it gives it back and takes it again.
# lab-nixos: yes
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")

with subtest("a unit is stopped and started by hand: nothing else happens"):
    gate = alpha.get_unit_property("cluster-lease.service", "MainPID")
    alpha.succeed("systemctl stop nginx.service")
    alpha.succeed("ip -o addr show eth1 | grep 192.0.2.100/32")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'primary: serving; nginx.service is not running (systemctl start nginx.service)'")
    alpha.succeed("systemctl start nginx.service")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'primary: serving$'")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "alpha")
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "MainPID"), gate)

with subtest("status is not OK during a slow restart, and nothing moves"):
    wait = "/bin/sh -c 'until test -e /run/%s; do sleep 0.1; done'"
    alpha.succeed("mkdir -p /run/systemd/system/nginx.service.d")
    alpha.copy_text("/run/systemd/system/nginx.service.d/slow.conf", f"[Service]\nTimeoutStopSec=60\nExecStopPost=+{wait % 'stop'}\nExecStartPre=+{wait % 'start'}\n")
    alpha.succeed("systemctl daemon-reload; systemctl restart --no-block nginx.service")
    for step, state in (("stop", "stopping"), ("start", "starting")):
        beta.wait_until_succeeds(f"(! hotspare status) | grep 'nginx.service is {state}'")
        witness.wait_until_succeeds("hotspare status --json | jq -e '.[0].answers[0].grade == \"down\"'")
        alpha.succeed(f"touch /run/{step}")
    beta.wait_until_succeeds("hotspare status")
    alpha.succeed("rm /run/systemd/system/nginx.service.d/slow.conf; systemctl daemon-reload")
    t.assertEqual(alpha.get_unit_property("cluster-lease.service", "MainPID"), gate)

with subtest("the target is stopped: the role is given back, and this node is off"):
    alpha.succeed("systemctl stop cluster-primary.target")
    beta.wait_for_unit("cluster-primary.target")
    alpha.wait_until_fails("systemctl is-active cluster-lease.service nginx.service cluster-standby.target")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'off: neither role is active here'")
    alpha.succeed("systemctl start cluster-standby.target")
    alpha.wait_until_succeeds("hotspare status --json | grep '\"role\": \"standby\"'")

with subtest("a standby is taken out: until the next boot, or for as long as it has no lease client; it goes on voting"):
    alpha.succeed("systemctl stop cluster-primary.target cluster-standby.target")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'off: neither role is active here; .* run `systemctl start cluster-standby.target`'")
    beta.wait_until_succeeds("(hotspare status -v || true) | sed -n '/^default /,/^$/p' | grep 'alpha (not ready)'")
    alpha.succeed("mkdir -p /etc/systemd/system.control; ln -s /dev/null /etc/systemd/system.control/hotspare-leased.service")  # writable on NixOS too
    alpha.reboot()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'votes       alpha, beta, witness (quorum)'")
    alpha.fail("systemctl is-active hotspare-leased.service")
    beta.succeed("(hotspare status -v || true) | sed -n '/^default /,/^$/p' | grep 'alpha (not ready)'")
    alpha.succeed("rm /etc/systemd/system.control/hotspare-leased.service; systemctl daemon-reload; systemctl start hotspare-leased cluster-standby.target")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")

with subtest("the primary target is restarted: given back and taken again"):
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")
    beta.execute("systemctl restart cluster-primary.target")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who")

with subtest("a unit of the role is restarted, as a package does: it alone, and nothing moves"):
    leader = alpha if client.succeed("curl -sf http://vip/who").strip() == "alpha" else beta
    leader.wait_until_succeeds("hotspare status --json | grep '\"role\": \"primary\"'")
    gate = leader.get_unit_property("cluster-lease.service", "MainPID")
    claim = leader.get_unit_property("cluster-address-1.service", "MainPID")
    leader.succeed("systemctl restart nginx.service")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), leader.name)
    t.assertEqual(leader.get_unit_property("cluster-lease.service", "MainPID"), gate)
    t.assertEqual(leader.get_unit_property("cluster-address-1.service", "MainPID"), claim)

with subtest("a program ends with 143 when it is told to, as Java's do, or has to be killed: stopped and restarted by hand it moves nothing"):
    leader.succeed("mkdir -p /run/systemd/system/nginx.service.d")
    nginx = leader.succeed("systemctl cat nginx.service | sed -n 's/^ExecStart=//p'").strip().replace("daemon on", "daemon off").replace("'", '"')
    trapped = "grep -x $(systemctl show -P MainPID nginx.service) /run/trapped"  # before that it ends cleanly
    for number, told in enumerate(("kill $!; wait; exit 143", "")):
        script = f'{nginx} &\\ntrap "{told}" TERM\\necho $$ > /run/trapped\\nwhile :; do wait; done\\n'
        leader.succeed(f"printf '{script}' > /run/java")
        leader.succeed("printf '[Unit]\\nStartLimitIntervalSec=0\\n[Service]\\nType=exec\\nPIDFile=\\nExecStartPre=\\nExecStart=\\nExecStart=+/usr/bin/env bash /run/java\\nExecStop=\\nKillMode=mixed\\nTimeoutStopSec=1\\n' > /run/systemd/system/nginx.service.d/java.conf")
        leader.succeed("systemctl daemon-reload; systemctl restart nginx.service")
        leader.wait_until_succeeds(trapped)
        leader.succeed("systemctl restart nginx.service")
        leader.wait_until_succeeds(trapped)
        leader.wait_until_succeeds(f"journalctl -o cat --no-pager | grep -c 'default: nginx.service is restarting, which does not count as a failure' | grep -x {1 + 2 * number}")
        leader.succeed("systemctl stop nginx.service")
        leader.wait_until_succeeds(f"journalctl -o cat --no-pager | grep -c 'default: nginx.service was stopped, which does not count as a failure' | grep -x {number + 1}")
        leader.succeed("systemctl start nginx.service")
        leader.wait_until_succeeds(trapped)
        t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), leader.name)
        t.assertEqual(leader.get_unit_property("cluster-lease.service", "MainPID"), gate)
    leader.succeed("rm /run/systemd/system/nginx.service.d/java.conf; systemctl daemon-reload; systemctl restart nginx.service")

with subtest("vip-claim is killed: it comes back, and nothing else is touched"):
    leader.succeed("systemctl kill -s KILL cluster-address-1.service")
    leader.wait_until_succeeds(f"systemctl show -p MainPID --value cluster-address-1.service | grep -vx -e 0 -e {claim}")
    t.assertEqual(leader.get_unit_property("cluster-lease.service", "MainPID"), gate)

with subtest("the gate is told to end, by `systemctl kill`: the other node leads, and this one stands by"):
    other = beta if leader is alpha else alpha
    leader.wait_until_succeeds(f"(hotspare status -v || true) | grep '{other.name} (ready)'")
    leader.succeed("systemctl kill cluster-lease.service")
    other.wait_for_unit("cluster-primary.target")
    leader.wait_for_unit("cluster-standby.target")
    other.wait_until_succeeds(f"(hotspare status -v || true) | grep '{leader.name} (ready)'")
