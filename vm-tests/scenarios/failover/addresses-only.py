# The gate adds the addresses of a group that has nothing else, and vip-claim adopts them. They still end with the gate.
# lab-config: outage-budget "6s"; hold-down "1s"
from nspawn import Nspawn

ADDRESSES = "ip -o address show dev eth1 | grep -e 192.0.2.100/ -e 2001:db8:1::100/"
# Delays vip-claim without changing its unit.
WRAPPER = '#!/bin/sh\nuntil test -e /run/go; do sleep 0.05; done\nexec /usr/bin/vip-claim.real "$@"\n'
DROP_INS = "/run/systemd/system/cluster-address-1.service.d"


def await_ready(primary: Nspawn, standby: Nspawn) -> None:
    primary.wait_for_unit("cluster-up.service")
    primary.wait_until_succeeds(f"(hotspare status -v || true) | grep '{standby.name} (ready)'", timeout=30)


def begin_switchover() -> None:
    await_ready(alpha, beta)
    alpha.succeed("systemd-run -q --collect hotspare switchover")
    beta.wait_until_succeeds("systemctl show -P ActiveState cluster-address-1 | grep -x activating", timeout=20)


for node in (alpha, beta, witness):
    config = node.root / "etc/hotspare/cluster.kdl"
    config.write_text(config.read_text().replace('    unit "nginx.service"\n', ""))
start_all()
beta.succeed("cp /usr/bin/vip-claim /usr/bin/vip-claim.real")
beta.copy_text("/usr/bin/vip-claim", WRAPPER)
beta.succeed("chmod +x /usr/bin/vip-claim; systemd-run -q --unit=monitor ip monitor address")
await_ready(alpha, beta)

with subtest("clients reach the successor before vip-claim runs"):
    for host in ("vip", "vip6"):
        client.wait_until_succeeds(f"curl -sf --max-time 1 http://{host}/who | grep -x alpha", timeout=20)
    begin_switchover()
    for host in ("vip", "vip6"):
        client.succeed(f"curl -sf --max-time 2 http://{host}/who | grep -x beta")
    t.assertNotIn("forever", beta.succeed(ADDRESSES))

with subtest("vip-claim adopts the addresses without removing them"):
    beta.succeed("touch /run/go")
    alpha.fail(ADDRESSES)
    await_ready(beta, alpha)
    changes = beta.succeed("journalctl -o cat -u monitor | grep 'eth1.*[.:]100/'")
    t.assertNotIn("Deleted", changes)

with subtest("the successor can request the switchover, also during a pause"):
    alpha.succeed("hotspare pause; hotspare switchover --to alpha; hotspare resume")
    beta.fail(ADDRESSES)

with subtest("the stop proof removes addresses that vip-claim has not adopted"):
    beta.succeed("rm /run/go")
    begin_switchover()
    beta.succeed(f"{ADDRESSES}; systemctl kill -s KILL --kill-whom=main cluster-lease")
    alpha.wait_until_succeeds(ADDRESSES, timeout=20)
    beta.fail(ADDRESSES)

with subtest("the address of a customised unit waits for it"):
    beta.succeed(f"mkdir -p {DROP_INS}")
    beta.copy_text(f"{DROP_INS}/hook.conf", "[Service]\nExecStartPre=true\n")
    beta.succeed("systemctl daemon-reload")
    begin_switchover()
    beta.fail(ADDRESSES)
    beta.succeed("touch /run/go")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta", timeout=20)
