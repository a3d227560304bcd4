# A service finishes its stop in whatever order the nodes shut down, and the cluster returns by itself.
# lab-config: unit "slow.service"; outage-budget "4s"; boot-grace "2s"
from fixtures.hiccups import protected
from fixtures.shutdown import install_slow_service, power_off

for node in (alpha, beta):
    install_slow_service(node, "/srv")
start_all()


def prepare():
    primary, standby = protected(alpha, beta)
    primary.succeed("rm -f /srv/state; echo 6 > /run/stop-seconds")  # longer than the lease
    return primary, standby


def assert_saved(node):
    t.assertTrue((node.root / "srv/state").exists(), "the service was killed")


with subtest("all nodes at once; any majority brings the service back"):
    primary, standby = prepare()
    power_off(witness, standby, primary)
    assert_saved(primary)
    witness.start()
    standby.wait_for_unit("cluster-up.service")
    primary.start()

with subtest("the primary keeps serving while both others reboot"):
    primary, standby = prepare()
    pid = primary.get_unit_property("slow", "MainPID")
    power_off(witness, standby)
    primary.wait_until_succeeds("(hotspare status --json || true) | jq -e '[.groups[0].voters[] | select(.answering)] | length == 1'")
    primary.succeed("curl -sf http://vip/who")
    log.info(primary.fail("hotspare status"))
    witness.start()
    standby.start()
    protected(alpha, beta)
    t.assertEqual(primary.get_unit_property("slow", "MainPID"), pid)

with subtest("the standby goes first, then a standalone witness, and the primary returns last"):
    witness.succeed("systemctl stop hotspare-arbiter; mv /var/lib/hotspare-arbiter /etc/hotspare/registers")
    witness.succeed("systemd-run -q -u standalone -p TimeoutStopSec=3 lab-witness witness")
    witness.wait_until_succeeds("lab-witness status | jq -e '.[0].groups[].holder | values'")
    primary, standby = prepare()
    power_off(standby)
    witness.succeed("systemctl stop standalone; mv /etc/hotspare/registers /var/lib/hotspare-arbiter; chown -R hotspare: /var/lib/hotspare-arbiter")
    witness.crash()
    power_off(primary)
    assert_saved(primary)

    witness.start()
    log.info(standby.wait_until_succeeds(f"(hotspare status || true) | grep -z 'takeover-from {primary.name}'"))
    standby.fail("systemctl is-active slow")
    primary.start()

with subtest("no pin is left, so a power cut causes a failover"):
    primary, standby = protected(alpha, beta)
    primary.crash()
    standby.wait_for_unit("cluster-up.service")
