# A fence pair tests its devices at boot, and a failed test on one node makes both report DEGRADED.
# lab-config: outage-budget "16s"
# lab-slow: yes
from power import PASSWORD, Power

FILE = "etc/hotspare/cluster.kdl"

with Power(alpha, beta) as power:
    power.install()
    text = power.configure((alpha.root / FILE).read_text()).replace('group "default"', 'voters "alpha" "beta"\ngroup "default"')
    for node in (alpha, beta):
        (node.root / FILE).write_text(text)
        secret = node.root / "etc/credstore/switch"
        secret.parent.mkdir(exist_ok=True)
        secret.write_text(PASSWORD)
        secret.chmod(0o600)
        node.start()
    alpha.wait_until_succeeds("hotspare status", timeout=55)
    power.dead.add("alpha")
    beta.fail("hotspare-fence test")
    for node in (alpha, beta):
        node.wait_until_succeeds("hotspare status --json | jq -e '.answers[0].findings[0].cause == \"fence-device\"'")
        t.assertRegex(node.fail("hotspare status"), "^DEGRADED")
        t.assertIn('hotspare_grade{cluster="lab",group="default"} 1', node.succeed("hotspare metrics"))
    power.dead.clear()
    beta.succeed("hotspare-fence test")
    alpha.wait_until_succeeds("hotspare status")
