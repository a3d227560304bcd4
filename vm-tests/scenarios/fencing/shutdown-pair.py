# The primary of a fence pair finishes its stop although its standby has shut down just before, and leaves the standby off.
# lab-config: unit "slow.service"; outage-budget "16s"
from fixtures.hiccups import protected
from fixtures.shutdown import install_slow_service, power_off
from power import Power

FILE = "etc/hotspare/cluster.kdl"

with Power(alpha, beta) as power:
    power.install()
    text = power.configure((alpha.root / FILE).read_text()).replace('group "default"', 'voters "alpha" "beta"\ngroup "default"')
    for node in (alpha, beta):
        install_slow_service(node, "/srv")
        (node.root / FILE).write_text(text)
        node.start()
        power.trust(node)

    primary, standby = protected(alpha, beta)
    primary.succeed("echo 16 > /run/stop-seconds")  # longer than the lease
    power_off(standby)
    power_off(primary)
    t.assertTrue((primary.root / "srv/state").exists(), "the service was killed")
    t.assertEqual(power.ons, {})

    for node in (standby, primary):
        node.start()
    protected(alpha, beta)
