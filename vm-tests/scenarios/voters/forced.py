# Two of three nodes are gone for good: an operator goes on without them, by name and with a reason. What that costs, and how
# they come back, made anew, one at a time.
# lab-slow: yes
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
REASON = "--reason 'room 2 has burned down, seen by myself'"


def refused(node, command, status, message):
    found, text = node.execute(f"{command} 2>&1")
    t.assertEqual(found, status, text)
    assert message in text, text


with subtest("nothing is forced that goes on by itself, and nobody is lost without a reason"):
    refused(alpha, f"hotspare force --yes --lost beta --lost witness {REASON}", 1, "there is nothing to force")
    refused(alpha, "hotspare force --yes --lost beta", 64, "--reason")
    refused(alpha, "hotspare force --yes --lost beta --reason gone", 64, "is too short")
    refused(alpha, f"hotspare force --yes --lost alpha {REASON}", 64, "this node")
    refused(alpha, f"hotspare force --yes --lost gamma {REASON}", 64, "is not a voter")
    refused(alpha, f"runuser -u nobody -- hotspare force --yes --lost beta {REASON}", 77, "only root")
    refused(alpha, "hotspare force --back beta", 64, "has not been declared lost")

with subtest("two of three are gone: the survivor suspends its group, and nothing moves by itself"):
    beta.crash()
    witness.crash()
    alpha.wait_until_succeeds("(hotspare status || true) | grep -z 'CUT OFF  alpha reaches 1 of 3 voters.*suspended'")
    alpha.wait_until_succeeds("! (hotspare status -v || true) | grep '(quorum)'")
    refused(alpha, f"hotspare force --yes --lost beta {REASON}", 1, "declare all lost nodes at once (--lost beta --lost witness)")

with subtest("by an operator's word it goes on, in an epoch above all that the others may have seen"):
    said = alpha.succeed(f"hotspare force --yes --lost beta --lost witness {REASON}")
    assert "Never start these nodes with their old disks" in said
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'epoch 42949672'")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "alpha")
    # Not by the vote of an arbiter that has not heard of it yet, and would not wait for leases that the lost have granted.
    told = alpha.succeed("journalctl -o cat --no-pager -u hotspare-arbiter").splitlines()
    t.assertIn("voting in lab", told[told.index("default: recorded alpha as lease holder in epoch 1") :])
    t.assertEqual(told[-1], "default: recorded alpha as lease holder in epoch 4294967297")
    record = alpha.succeed("journalctl -o verbose --no-pager MESSAGE_ID=5b6e17db2f554db69c5f1c61da3025f9")
    for field in ("HOTSPARE_UID=0", "HOTSPARE_REASON=room 2 has burned down, seen by myself", "HOTSPARE_LOST=beta witness"):
        assert field in record, record

VOTES = "(hotspare status -v || true) | grep 'votes       {} ('"
pid = alpha.get_unit_property("nginx.service", "MainPID")

with subtest("a lost node that boots from its old disk takes no part"):
    beta.start()
    beta.wait_for_unit("hotspare-converge.service")
    beta.fail("sleep 12; hotspare status")  # outlasts several exchanges of records
    alpha.fail("grep -w back /etc/hotspare/last-good")
    beta.fail("grep forced /etc/hotspare/last-good")

with subtest("an operator can let it return, and it does not keep its registers"):
    alpha.succeed("hotspare force --back beta")
    beta.wait_until_succeeds("grep forced /etc/hotspare/last-good", timeout=30)
    refused(beta, "hotspare force --vote", 75, "has not caught up")

with subtest("a reinstalled node returns by itself, after the other one; nothing moves"):
    witness.start()
    witness.execute("systemctl is-system-running --wait")
    witness.succeed("systemctl stop hotspare-converge hotspare-arbiter hotspare-keep; rm -r /var/lib/hotspare* /etc/hotspare/last-good")
    witness.reboot()
    alpha.wait_until_succeeds(VOTES.format("alpha, beta"), timeout=120)
    alpha.wait_until_succeeds(VOTES.format("alpha, beta, witness"), timeout=120)
    alpha.succeed("hotspare status --wait")
    t.assertEqual(alpha.get_unit_property("nginx.service", "MainPID"), pid)
    for node in (alpha, beta, witness):
        node.fail("grep forced /etc/hotspare/cluster.kdl")
    t.assertIn("already a voter", witness.succeed("hotspare force --vote"))

with subtest("and the cluster is what it was"):
    alpha.crash()
    beta.wait_for_unit("cluster-primary.target")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "beta")
