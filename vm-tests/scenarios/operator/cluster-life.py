# A sudo user sets up a cluster with a witness beyond NAT, repairs a missed push, rolls back, rotates keys, moves the vote and grows to five voters; the client sees no outage.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-spares: cloud delta echo
# lab-slow: yes
from fixtures.administrator import FILE, as_admin, edit, start_site
from fixtures.watcher import start_watching, stop_watching

nodes = [alpha, beta, witness]


def admin(command, node=alpha):
    return node.succeed(as_admin(f"sudo -A hotspare {command}"), timeout=300)


def assert_same_configuration():
    t.assertEqual(len({node.succeed(f"cat {FILE}") for node in nodes}), 1)


def wait_for_votes(*voters):
    for node in (alpha, beta):
        answering = "[.groups[0].voters[] | select(.answering) | .name] | sort | join(\" \")"
        node.wait_until_succeeds(f"(hotspare status --json || true) | jq -r '{answering}' | grep -x '{' '.join(voters)}'")


start_site((alpha, beta), client, (witness, cloud, delta, echo), "Host witness\nHostName 198.51.100.4\nHost rented\nHostName 198.51.100.5\n")

with subtest("setup with a witness beyond NAT"):
    alpha.succeed(as_admin("hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service"), timeout=180)
    edit(alpha, 'outage-budget "8s"')
    admin("push")
    beta.wait_until_succeeds("hotspare switchover --to beta", 60)
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x beta")
    epoch = beta.succeed("(hotspare status --json || true) | jq -e .groups[0].epoch")
    start_watching(client)

with subtest("a node misses a push and catches up"):
    beta.succeed("systemctl stop ssh")
    edit(alpha, 'hold-down "2s"')
    t.assertEqual(alpha.execute(as_admin("hotspare push"))[0], 75)
    beta.succeed("systemctl start ssh")
    admin("config sync", beta)
    assert_same_configuration()
    beta.succeed(f"grep hold-down {FILE}")

with subtest("a rollback"):
    admin("config rollback")
    assert_same_configuration()
    beta.fail(f"grep hold-down {FILE}")

with subtest("a key rotation"):
    before = [node.succeed("cat /etc/hotspare/node.key") for node in (alpha, witness)]
    admin("rotate-key alpha witness")
    for node, old in zip((alpha, witness), before, strict=True):
        t.assertNotEqual(node.succeed("cat /etc/hotspare/node.key"), old)

with subtest("a new witness"):
    t.assertIn("witness has left the cluster", admin("voters alpha beta rented"))
    nodes = [alpha, beta, cloud]
    assert_same_configuration()
    witness.fail(f"test -e {FILE}", "systemctl is-active hotspare-arbiter")
    witness.crash()
    wait_for_votes("alpha", "beta", "cloud")

with subtest("five voters"):
    admin("voters alpha beta cloud admin@198.51.100.6 admin@198.51.100.7")
    nodes += [delta, echo]
    assert_same_configuration()
    wait_for_votes("alpha", "beta", "cloud", "delta", "echo")
    t.assertIn("(generation 2)", echo.succeed("hotspare voters"))

with subtest("the client saw no outage"):
    answers = stop_watching(client)
    log.info(f"answers: {dict(answers)}")
    t.assertEqual(list(answers), ["beta"])
    t.assertEqual(beta.succeed("hotspare status --json | jq .groups[0].epoch"), epoch)

with subtest("the standby takes over with the two newest voters"):
    cloud.crash()
    beta.crash()
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x alpha")
    t.assertEqual(int(alpha.succeed("(hotspare status --json || true) | jq .groups[0].epoch")), int(epoch) + 1)
