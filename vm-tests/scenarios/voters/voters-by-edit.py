# One edit of the voters suffices, with `apply` on each node or with `push`, and the file stays as the user wrote it.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-spares: cloud
# lab-config: outage-budget "8s"
# lab-slow: yes
from packages import logins
from fixtures.watcher import start_watching, stop_watching

FILE = "/etc/hotspare/cluster.kdl"


def apply(text, *nodes):
    for node in nodes:
        node.copy_text(FILE, text)
        node.succeed("hotspare apply")


def install(node, text):
    node.copy_text(FILE, text)
    node.succeed("systemctl daemon-reload; systemctl enable --now hotspare.target")


def wait_for_voters(text, *nodes):
    for node in nodes:
        node.wait_until_succeeds(f"hotspare voters | grep -x 'voters: {text}'", 200)


def with_witness(text, name, host, key):
    lines = [line for line in text.splitlines() if not line.startswith(("voters", 'node "witness"', 'node "cloud"'))]
    return "\n".join([*lines, f'node "{name}" key="{key}" {{ link "192.0.2.{host}"; link "198.51.100.{host}"; }}', f"voters alpha beta {name}", ""])


start_all()
alpha.wait_until_succeeds("hotspare status", 60)
client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x alpha")
start_watching(client)
original = alpha.succeed(f"cat {FILE}")
edited = with_witness(original, "cloud", 5, cloud.succeed("hotspare keygen 2>/dev/null").strip())

with subtest("a running witness is replaced with the primary last, and the new one loses power"):
    install(cloud, edited)
    apply(edited, beta)
    cloud.wait_until_succeeds("(hotspare voters || true) | grep prepare", 60)
    cloud.crash()
    cloud.start()
    apply(edited, alpha)
    alpha.succeed("hotspare status --wait", timeout=320)
    wait_for_voters("alpha, beta, cloud (generation 1)", alpha, beta, cloud)
    for node in (alpha, beta, cloud):
        t.assertEqual(node.succeed(f"cat {FILE}"), edited)

with subtest("the same file can be applied and booted"):
    apply(edited, alpha, beta, cloud)
    cloud.crash()
    cloud.start()
    alpha.wait_until_succeeds("hotspare status", 60)
    wait_for_voters("alpha, beta, cloud (generation 1)", cloud)

with subtest("a change that needs two steps is refused"):
    alpha.copy_text("/tmp/one.kdl", edited.replace("voters alpha beta cloud", "voters alpha"))
    t.assertIn("cannot change the voters", alpha.fail("hotspare apply --dry-run --file /tmp/one.kdl"))

with subtest("a new voter that is wiped takes the record from the others"):
    cloud.succeed("systemctl stop 'hotspare*'; rm -rf /var/lib/hotspare*/* /etc/hotspare/last-good")
    cloud.crash()
    cloud.start()
    wait_for_voters("alpha, beta, cloud (generation 1)", cloud)
    alpha.wait_until_succeeds("hotspare status", 150)

with subtest("push gives the vote of the dead witness back to the former one"):
    logins(alpha, beta, witness, cloud)
    cloud.crash()
    witness.succeed("systemctl stop 'hotspare*'; rm -rf /var/lib/hotspare*/* /etc/hotspare/last-good")
    alpha.copy_text(FILE, original)
    t.assertIn("the voters are now alpha, beta, witness", alpha.succeed("hotspare push", timeout=300))
    wait_for_voters("alpha, beta, witness (generation 2)", alpha, beta, witness)
    alpha.wait_until_succeeds("hotspare status", 60)
    t.assertEqual(list(stop_watching(client)), ["alpha"])

with subtest("the first template can still be pushed, and the standby takes over"):
    beta.copy_text(FILE, original)
    beta.succeed("hotspare push")
    alpha.crash()
    client.wait_until_succeeds("curl -sf -m 1 http://vip/who | grep -x beta")
