# apt refuses to remove or downgrade hotspare in a fence pair, whose peer would cut the power.
# lab-config: outage-budget "16s"
# lab-slow: yes
from packages import build, install
from power import Power

FILE = "etc/hotspare/cluster.kdl"
DOWNGRADE = "apt-get install -y --allow-downgrades /root/old.deb 2>&1"

with Power(alpha, beta) as power:
    text = power.configure((alpha.root / FILE).read_text()).replace('group "default"', 'voters "alpha" "beta"\ngroup "default"')
    power.install()
    for node in (alpha, beta):
        (node.root / FILE).write_text("".join(line for line in text.splitlines(keepends=True) if not line.startswith('node "witness"')))
        node.start()
        power.trust(node)
    alpha.wait_for_unit("cluster-up.service", timeout=60)
    install(beta, build("1.1"))
    beta.copy_from_host(str(next(build("1.0").glob("hotspare_*.deb"))), "/root/old.deb")

    t.assertIn("hotspare dissolve", beta.fail("apt-get purge -y hotspare 2>&1"))
    t.assertIn("cannot downgrade", beta.fail(DOWNGRADE))
    beta.succeed("systemctl is-active hotspare-arbiter")

    with subtest("a stopped node is free, and apt works without the hook"):
        alpha.crash()
        beta.succeed("systemctl stop hotspare-leased hotspare-arbiter; apt-get remove -y hotspare", DOWNGRADE)
