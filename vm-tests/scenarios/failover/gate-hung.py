# A hung gate costs nothing while the lease is renewed, and its group is frozen when the lease ends even if systemd is busy too.
# lab-config: outage-budget "3s"; hold-down "1s"
import time

from fixtures.hiccups import IS_FROZEN

GENERATOR = "/etc/systemd/system-generators/slow"
start_all()
alpha.wait_until_succeeds("hotspare status", 120)
alpha.require_unit_state("hotspare-backstop.service")
service = alpha.get_unit_property("nginx.service", "MainPID")
alpha.succeed(f"mkdir -p $(dirname {GENERATOR}); mkfifo /run/go")
alpha.copy_text(GENERATOR, "#!/bin/sh\nexec cat /run/go\n")

with subtest("the gate and systemd stand still for longer than a lease"):
    alpha.succeed(f"chmod +x {GENERATOR}; systemctl kill -s STOP cluster-lease; systemctl daemon-reload >/dev/null 2>&1 &")
    alpha.wait_until_succeeds("pgrep -fx 'cat /run/go'")
    time.sleep(4)
    alpha.succeed(f"grep -qa nginx /proc/{service}/cmdline")
    client.succeed("curl -sf http://vip/who | grep -x alpha")

with subtest("the lease client and vip-claim stand still too: the group is frozen when the successor's gate opens"):
    alpha.succeed("cd /sys/fs/cgroup; kill -STOP $(find . -path '*/cluster-address-*/cgroup.procs' -o -path '*/hotspare-leased.service/cgroup.procs' | xargs cat)")
    frozen = alpha.succeed(f"while ! {IS_FROZEN} >/dev/null || test -n \"$(ip -o addr show to 192.0.2.100)\"; do sleep 0.02; done; date +%s.%N", timeout=20)
    beta.wait_for_unit("cluster-up.service")
    margin = float(beta.succeed("date -r /run/hotspare-gate/default.open +%s.%N")) - float(frozen)
    log.info(f"margin: {margin:.3f} s")
    t.assertGreater(margin, 0)

with subtest("the node becomes a ready standby"):
    alpha.succeed(f"rm {GENERATOR}; echo > /run/go; systemctl kill -s CONT hotspare-leased")
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-backstop MESSAGE_ID=888e259efb18a580161484c113c60d5a | grep .")
    alpha.wait_until_succeeds("hotspare status", 60)
    alpha.wait_until_succeeds("systemctl show -P ActiveState hotspare-backstop.service | grep -x inactive", 30)
    alpha.fail("journalctl -o json UNIT=hotspare-backstop.service | grep UNIT_RESULT")
