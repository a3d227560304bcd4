# A suspended group continues with its processes when the network returns. It is killed if another node has taken over,
# or if its gate, its lease client or its machine stops.
# lab-config: hold-down "1s"
from fixtures.hiccups import IS_FROZEN, blackout, protected, undisturbed

start_all()
primary, standby = protected(alpha, beta)


def await_suspension():
    primary.wait_until_succeeds(IS_FROZEN, timeout=10)
    primary.fail("ip -o address | grep -E '192.0.2.100|2001:db8:1::100'")


with subtest("it resumes, although systemd tried to start a job in it and the lease client was restarted"):
    with undisturbed(primary, standby, "nginx cluster-address-1"), blackout(witness, standby, primary, apart=0.5):
        await_suspension()
        primary.wait_until_succeeds("(hotspare status || true) | grep -z 'CUT OFF.*suspended'", timeout=10)
        t.assertEqual(primary.execute("hotspare status --check")[0], 2)
        primary.succeed("systemd-run -q --no-block --slice=cluster-default touch /run/acted")
        primary.succeed("systemctl restart hotspare-leased", "systemctl daemon-reload", IS_FROZEN, timeout=20)
        primary.fail("test -e /run/acted")
    client.wait_until_succeeds(f"curl -sf -m 1 http://vip/who | grep -x {primary.name}")
    primary.wait_for_file("/run/acted", timeout=10)

with subtest("the backstop freezes the group of a hung gate, and kills it when it learns of a successor"):
    primary.succeed("systemctl kill -s STOP cluster-lease")
    with blackout(primary):
        standby.wait_for_unit("cluster-up.service")
        primary.succeed(IS_FROZEN)
        await_suspension()
    primary.wait_until_fails("pgrep -x nginx", timeout=10)

with subtest("a reload is repeated afterwards, and a restart that has begun goes on"):
    primary, standby = protected(alpha, beta)
    gate = primary.get_unit_property("cluster-lease", "InvocationID")
    settings = r"[Service]\nExecReload=touch /run/reloaded\nExecStop=sleep 3\nTimeoutStopSec=90\n"
    for node in (alpha, beta):
        node.succeed(f"cd /run/systemd/system; mkdir nginx.service.d; printf '{settings}' > nginx.service.d/override.conf; systemctl daemon-reload")
    with blackout(witness, primary, standby):
        await_suspension()
        primary.execute("timeout 6 systemctl reload nginx")  # systemd 252 waits for the frozen command
        primary.fail("test -e /run/reloaded")
    primary.wait_for_file("/run/reloaded", timeout=20)
    primary.succeed("systemctl restart --no-block nginx")
    with blackout(witness, primary, standby):
        await_suspension()
        primary.succeed("sleep 3")
    protected(alpha, beta)
    t.assertEqual(primary.get_unit_property("cluster-lease", "InvocationID"), gate)

for command in ("systemctl kill -s KILL cluster-lease", "systemctl stop nginx", "systemctl stop hotspare-leased"):
    with subtest(f"`{command}` ends a suspension"):
        primary, standby = protected(alpha, beta)
        with blackout(primary):
            await_suspension()
            primary.succeed(command, timeout=20)
            primary.wait_until_fails(f"pgrep -x nginx || {IS_FROZEN}", timeout=20)
        primary.succeed("systemctl start hotspare-leased")

with subtest("a shutdown does not wait for the frozen services"):
    primary, standby = protected(alpha, beta)
    primary.block()
    await_suspension()
    primary.succeed("systemd-run -q --on-active=0.2 --timer-property=AccuracySec=1ms systemctl poweroff")
    primary.wait_for_shutdown(timeout=15)
