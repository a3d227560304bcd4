# A fence pair tests its devices at boot, and a failed test on one node makes both report DEGRADED.
# It is OK only while each node can start a fence action.
# lab-config: outage-budget "16s"
# lab-slow: yes
from power import PASSWORD, Power

FILE = "etc/hotspare/cluster.kdl"


def wait_until_ok() -> None:
    for node in (alpha, beta):
        node.wait_until_succeeds("hotspare status --check", timeout=90)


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
    wait_until_ok()

    with subtest("a fence test fails on one node"):
        power.dead.add("alpha")
        beta.fail("hotspare-fence test")
        for node in (alpha, beta):
            node.wait_until_succeeds("hotspare status --json | jq -e '.answers[0].findings[0].cause == \"fence-device\"'")
            t.assertRegex(node.fail("hotspare status"), "^DEGRADED")
            t.assertIn('hotspare_grade{cluster="lab",group="default"} 1', node.succeed("hotspare metrics"))
        power.dead.clear()
        beta.succeed("hotspare-fence test")
        alpha.wait_until_succeeds("hotspare status")

    for unit in ("hotspare-fence@alpha.path", "hotspare-fence@alpha.service"):
        with subtest(f"{unit} is masked"):
            beta.succeed(f"systemctl mask {unit}")
            alpha.wait_until_succeeds("(hotspare status || true) | grep 'reason: the units that run a fence action on beta'")
            t.assertIn("are inactive or masked", alpha.succeed("hotspare what-if lost alpha"))
            beta.succeed(f"systemctl unmask {unit}", "systemctl start hotspare-fence@alpha.path")
            wait_until_ok()

    with subtest("both nodes lose power and only one returns: it waits for its peer, and is not unreachable"):
        power.dead.update(("alpha", "beta"))
        alpha.crash()
        beta.crash()
        beta.start()
        screen = beta.wait_until_succeeds("(hotspare status || true) | grep -B9 'beta does not vote until it has heard from alpha'")
        t.assertIn("reason: alpha is unreachable", screen)
