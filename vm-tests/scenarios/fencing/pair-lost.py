# After both nodes of a fence pair have lost power, the one that returns continues with `force --lost`, and the other is replaced.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-spares: spare
# lab-config: outage-budget "16s"
# lab-slow: yes
# lab-unhealthy: a fence device controls the wrong machine
from packages import logins
from power import Power

FILE = "/etc/hotspare/cluster.kdl"
FORCE = "hotspare force --yes --lost beta --reason 'the power failure has destroyed beta'"

with Power(alpha, beta) as power:
    text = power.configure((alpha.root / FILE[1:]).read_text()).replace('group "default"', 'voters "alpha" "beta"\ngroup "default"')
    text = "".join(line for line in text.splitlines(keepends=True) if not line.startswith('node "witness"'))
    power.machines["spare"] = spare
    power.install()
    (spare.root / "etc/hostname").write_text("beta\n")
    for node in (alpha, beta):
        (node.root / FILE[1:]).write_text(text)
    for node in (alpha, beta, spare):
        node.start()
        power.trust(node)
    logins(alpha, spare)
    alpha.wait_for_unit("cluster-up.service", timeout=60)

    with subtest("a node is not replaced while its old machine runs behind the fence device"):
        t.assertIn("Power that machine off first", alpha.fail("hotspare replace-node 192.0.2.5"))

    with subtest("one node returns, and does not force without its lease client"):
        power.dead.update(("alpha", "beta"))
        alpha.succeed("sync")
        alpha.crash()
        beta.crash()
        alpha.start()
        alpha.wait_until_succeeds("(hotspare doctor || true) | grep 'waiting for beta'", timeout=60)
        alpha.succeed("systemctl kill --signal=STOP hotspare-leased")
        t.assertIn("cannot check which nodes are running", alpha.fail(FORCE))
        alpha.execute("systemctl kill --signal=CONT hotspare-leased")
        alpha.fail("grep forced /etc/hotspare/last-good")

    with subtest("the waiting voter continues alone"):
        alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'no quorum'", timeout=60)
        alpha.succeed(FORCE)
        alpha.wait_for_unit("cluster-up.service", timeout=90)

    with subtest("the new machine joins only with its own fence device"):
        power.dead.clear()
        t.assertIn("does not control the new machine", alpha.fail("hotspare replace-node 192.0.2.5"))
        alpha.succeed(f"""sed -i 's/"plug" "beta"/"plug" "spare"/' {FILE}""")
        t.assertIn("beta is a voter again", alpha.succeed("hotspare replace-node 192.0.2.5", timeout=240))
        alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'votes  *alpha, beta (quorum'", timeout=60)
        alpha.require_unit_state("cluster-up.service")

    with subtest("a return to the old machine's device is tested at once"):
        alpha.succeed(f"""sed -i 's/"plug" "spare"/"plug" "beta"/' {FILE}; hotspare apply""")
        alpha.wait_until_succeeds("ls /run/hotspare-fence/beta.*.miswired", timeout=30)
