# Status, switchover, what-if and doctor give the same reason why a node is not eligible, and the node behaves as they predict.
# lab-config: hold-down "1s"; standby-unit "replica.service"; check "exec" "/bin/sh" "-c" "test ! -e /run/broken" interval="500ms" timeout="5s" fall=1
CONFIG = "/etc/hotspare/cluster.kdl"


def refused(standby, reason):
    for node in (alpha, beta, witness):
        node.wait_until_succeeds(f"(hotspare status || true) | grep '{standby.name}: .*{reason}'")
        node.fail("hotspare status --check")
    for node in (alpha, beta):
        t.assertRegex(node.fail(f"hotspare switchover --to {standby.name} 2>&1"), f"{standby.name} is not eligible: .*{reason}")
    t.assertRegex(witness.succeed("hotspare what-if switchover default"), f"would remain primary.*{reason}")
    t.assertRegex(standby.execute("hotspare doctor")[1], f"eligibility: .*{reason}")


start_all()
for node in (alpha, beta):
    node.succeed(
        "printf '[Service]\\nExecStart=/bin/sleep infinity\\n' > /etc/systemd/system/replica.service;"
        "systemctl daemon-reload; systemctl start replica.service"
    )
    alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("hotspare status")

with subtest("a standby that fails a check is not eligible"):
    beta.succeed("touch /run/broken")
    refused(beta, "check exec /bin/sh failed")
    t.assertIn("no node would take over", witness.succeed("hotspare what-if lost alpha"))

with subtest("a primary that fails a check hands over once the standby passes"):
    alpha.succeed("touch /run/broken")
    witness.wait_until_succeeds("(hotspare status --json || true) | grep 'serving; check exec'")
    beta.succeed("rm /run/broken")
    beta.wait_for_unit("cluster-up.service")
    refused(alpha, "check exec /bin/sh failed")

with subtest("a changed check takes effect, and a lasting configuration difference is reported"):
    change = f"sed -i s,/run/broken,/run/other, {CONFIG}; hotspare apply"
    alpha.succeed(change)
    refused(alpha, "configuration differs from that of beta")
    t.assertIn("alpha would take over", witness.succeed("hotspare what-if lost beta"))

with subtest("a rolling update can continue with hotspare out"):
    beta.succeed("hotspare out")
    alpha.require_unit_state("cluster-up.service")
    beta.succeed(f"{change}; hotspare back")
    witness.succeed(change)
    alpha.wait_until_succeeds("hotspare status")

with subtest("a standby unit that fails while the primary serves prevents a takeover"):
    beta.succeed("systemctl kill -s KILL replica.service")
    refused(beta, "standby unit replica.service has failed")
    witness.wait_until_succeeds("hotspare what-if lost alpha | grep 'no node would take over'")
    beta.succeed("systemctl restart replica.service")
    alpha.wait_until_succeeds("hotspare status")

with subtest("a standby unit that fails together with the primary does not"):
    beta.succeed("systemctl kill -s KILL replica.service")
    alpha.crash()
    beta.wait_for_unit("cluster-up.service")
