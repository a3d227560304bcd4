# The user's service is enabled in multi-user.target and the standby reboots; it is started there by hand, by a socket,
# by a timer: no role moves and the boot finishes. Starting multi-user.target and daemon-reload on the primary: the same.
# The service ran on both nodes before there was a cluster, as its package started it; what runs on the standby later, past
# the gate, is stopped.
# lab-unhealthy: beta's configuration file is invalid
DAEMONS = "hotspare-arbiter.service hotspare-heartbeat.service hotspare-leased.service"
IN_SLICE = "grep cluster-default.slice /proc/$(systemctl show -P MainPID nginx.service)/cgroup"
for node in (alpha, beta):
    node.start()
    node.succeed("systemctl is-system-running --wait")
    node.succeed(f"systemctl stop {DAEMONS} hotspare-keep.service hotspare-enter.service cluster-standby.target")
    # A pending request would start these services again, which would gate nginx or reload systemd.
    node.succeed("systemctl stop hotspare-{reconcile,refresh}.path; systemctl stop hotspare-{reconcile,refresh}.service")
    node.succeed("rm -rf /etc/hotspare/last-good /var/lib/hotspare-keep/last-good /etc/systemd/system.control/nginx.service.d")
    node.succeed("mv /etc/hotspare/cluster.kdl /root/cluster.kdl; systemctl daemon-reload")
    # The NixOS module makes this file a condition of the service. The next reload replaces it.
    node.succeed("install -D /dev/null /run/systemd/generator/nginx.service.d/50-hotspare.conf")
    node.succeed("systemctl start nginx.service; systemctl is-active nginx.service; mv /root/cluster.kdl /etc/hotspare/cluster.kdl; systemctl daemon-reload")
start_all()

with subtest("the service runs on both nodes when the cluster is set up: one goes on in its role, the other is stopped"):
    before = alpha.get_unit_property("nginx.service", "MainPID")
    for node in (alpha, beta):
        node.succeed(f"systemctl start {DAEMONS}")
    alpha.wait_for_unit("cluster-primary.target")
    beta.wait_for_unit("cluster-standby.target")
    beta.wait_until_fails("pgrep -x nginx", timeout=15)
    beta.succeed("journalctl -o cat --no-pager | grep 'default: stopped nginx.service because this node is not the primary'")
    alpha.wait_until_succeeds(IN_SLICE, timeout=15)
    alpha.succeed("journalctl -o cat --no-pager | grep 'default: restarting nginx.service in the group'")
    alpha.wait_for_unit("nginx.service")
    t.assertNotEqual(alpha.get_unit_property("nginx.service", "MainPID"), before)
    for node in (alpha, beta):
        t.assertNotIn("strays:", node.execute("hotspare doctor")[1])
    assert "primary     alpha (epoch 1" in alpha.succeed("hotspare status -v || true")
pid = alpha.get_unit_property("nginx.service", "MainPID")


def nothing_moved():
    alpha.require_unit_state("cluster-primary.target")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
    beta.require_unit_state("cluster-standby.target")
    beta.fail("systemctl is-active nginx.service cluster-lease.service")
    assert "primary     alpha (epoch 1" in alpha.succeed("hotspare status -v || true")


with subtest("the standby reboots with the service enabled"):
    beta.succeed("systemctl show -P Wants multi-user.target | grep -w nginx.service")
    beta.reboot()
    beta.wait_for_unit("cluster-standby.target")
    beta.wait_for_unit("multi-user.target")
    t.assertEqual(beta.succeed("systemctl is-system-running || true").strip(), "running")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
    nothing_moved()

with subtest("started by hand"):
    beta.succeed("systemctl start nginx.service")  # skipped: a package's script goes on
    nothing_moved()

with subtest("started by a timer"):
    beta.succeed("systemd-run -q --on-active=0 --timer-property=AccuracySec=1ms --unit=fires true")
    beta.succeed("printf '[Timer]\\nOnActiveSec=0\\nAccuracySec=1ms\\nUnit=nginx.service\\n' > /run/systemd/system/web.timer")
    beta.succeed("systemctl daemon-reload; systemctl start web.timer")
    beta.wait_until_succeeds("systemctl show -p SubState --value web.timer | grep -x elapsed")
    nothing_moved()

with subtest("started by a socket"):
    beta.succeed("printf '[Socket]\\nListenStream=127.0.0.1:8080\\nService=nginx.service\\n' > /run/systemd/system/web.socket")
    beta.succeed("systemctl daemon-reload; systemctl start web.socket")
    beta.execute("nc -w 1 127.0.0.1 8080 < /dev/null")
    nothing_moved()
    beta.succeed("systemctl stop web.socket web.timer; rm /run/systemd/system/web.*; systemctl daemon-reload")

with subtest("started past the gate, or left behind by a stop: found within seconds, told, and stopped"):
    beta.succeed("mkdir -p /run/systemd/system/nginx.service.d; printf '[Unit]\\nConditionPathExists=\\nAssertPathExists=\\n[Service]\\n' > /run/systemd/system/nginx.service.d/90-past.conf")
    beta.succeed("systemctl daemon-reload")
    beta.fail("systemctl start nginx.service")  # the slice is sealed
    beta.succeed("systemctl reset-failed nginx.service; printf 'Slice=system.slice\\nRestart=always\\n' >> /run/systemd/system/nginx.service.d/90-past.conf")
    beta.succeed("systemctl daemon-reload; systemctl start nginx.service")
    beta.wait_until_fails("systemctl is-active nginx.service || pgrep -x nginx", timeout=10)
    beta.succeed("(hotspare status -v || true) | grep 'nginx.service, which was running without the primary role'")
    beta.succeed("(hotspare doctor || true) | grep 'stopped nginx.service because'")
    beta.succeed("printf '[Unit]\\nConditionPathExists=\\nAssertPathExists=\\n[Service]\\nSlice=system.slice\\nKillMode=process\\nExecStartPost=/bin/sh -c \"setsid sleep 4321 & true\"\\n' > /run/systemd/system/nginx.service.d/90-past.conf")
    beta.succeed("systemctl daemon-reload; systemctl start nginx.service; systemctl stop nginx.service")
    beta.wait_until_fails("pgrep -f 'sleep 4321'", timeout=15)
    beta.succeed("rm /run/systemd/system/nginx.service.d/90-past.conf; systemctl daemon-reload")
    nothing_moved()

with subtest("multi-user.target and default.target are started on the primary, and it is reloaded"):
    alpha.succeed("systemctl start multi-user.target default.target")
    alpha.succeed("systemctl daemon-reload")
    nothing_moved()

with subtest("reloaded with a broken file: the held group keeps its units"):
    alpha.succeed("cp /etc/hotspare/cluster.kdl /root/good.kdl; echo 'group {' >> /etc/hotspare/cluster.kdl")
    alpha.succeed("systemctl daemon-reload")
    nothing_moved()
    assert "AssertPathExists=/run/hotspare-gate/default.open" in alpha.succeed("systemctl cat nginx.service")
    alpha.succeed("cp /root/good.kdl /etc/hotspare/cluster.kdl; systemctl daemon-reload")
    nothing_moved()

with subtest("the standby boots with a wrong file and another host name: it says so, and takes over below"):
    beta.succeed("cp /etc/hotspare/cluster.kdl /root/good.kdl; head -c 300000 /dev/urandom > /etc/hotspare/cluster.kdl; (echo btea > /etc/hostname) || true")
    beta.reboot()
    if beta.execute("test -e /run/current-system")[0] == 0:  # NixOS restores the file at boot, so only the daemons can start with it
        beta.succeed(f"head -c 300000 /dev/urandom > /etc/hotspare/cluster.kdl; rm /run/hotspare-config/active; systemctl daemon-reload; systemctl restart {DAEMONS} hotspare-keep.service")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'votes       alpha, beta, witness (quorum)'")
    nothing_moved()
    beta.succeed("(hotspare status -v || true) | grep 'pending: .*/etc/hotspare/cluster.kdl'")
    beta.succeed("(hotspare doctor || true) | grep 'BAD   configuration: /etc/hotspare/cluster.kdl is not active'")
    beta.wait_until_succeeds("journalctl -b -o cat -u hotspare-keep | grep '/etc/hotspare/cluster.kdl is not active'")
    beta.succeed("systemctl cat cluster-lease.service | grep -xE 'SourcePath=/(.*/last-good|run/hotspare-config/active)'")

with subtest("a drop-in of somebody else's keeps the service out of the slice: it ends with the lease all the same"):
    alpha.succeed("mkdir -p /run/systemd/system/nginx.service.d; printf '[Service]\\nSlice=system.slice\\n' > /run/systemd/system/nginx.service.d/60-elsewhere.conf")
    alpha.succeed("systemctl daemon-reload; systemctl restart nginx.service")
    alpha.fail(IN_SLICE)
    alpha.wait_until_succeeds("grep nginx.service /run/hotspare-gate/default.outside", timeout=10)
    alpha.block()
    beta.wait_for_unit("cluster-primary.target")
    alpha.fail("pgrep -x nginx")
    alpha.unblock()
