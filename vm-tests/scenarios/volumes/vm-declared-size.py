# A volume with a declared size creates itself, and grows with that size under a service that writes. A smaller size changes nothing.
# lab-machines: alpha beta
# lab-packages: rsync
# lab-slow: yes
from fixtures.convergence import FILES, assert_nothing_lost, invocations, is_writing_to_volume, notices, wait_for, wait_until_settled, writer_unit

CONFIG = "/etc/hotspare/cluster.kdl"
SLOW = 180  # an emulated processor
NODES = (alpha.root / CONFIG[1:]).read_text().split("group")[0]
GROUP = """group "default" {
    candidates "alpha" "beta"; outage-budget "12s"; unit "wiki.service"
    volume "data" { backing "/var/lib/data.img"; create size="@MiB"; mount "/srv/data" type="ext4"; bind "/srv/data/wiki" "/var/lib/wiki"; }
}
"""


def render(mib):
    return f'{NODES}{GROUP.replace("@", str(mib))}'


def deploy(mib, *nodes):
    for node in nodes:
        node.copy_text(CONFIG, render(mib))
        node.succeed("hotspare apply")


def capacity(node):
    return int(node.succeed("df --output=size -BM /srv/data | tail -n 1 | tr -dc 0-9"))


files = {path: text for path, text in FILES.items() if "writer" in path or "acknowledged" in path}
for node in (alpha, beta, witness):
    for path, text in (files | {CONFIG[1:]: render(64), "etc/systemd/system/wiki.service": writer_unit("wiki")}).items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
    node.start()
wait_until_settled(alpha, beta, timeout=SLOW)
before = invocations(alpha, "cluster-lease.service", "wiki.service")
t.assertLess(capacity(alpha), 64)

with subtest("the volume grows once every replica has"):
    deploy(128, alpha, witness)
    wait_for("the notice", lambda: any("grows once beta" in text for text in notices(alpha)), alpha, SLOW)
    t.assertLess(capacity(alpha), 64)
    deploy(128, beta)
    wait_for("growth", lambda: capacity(alpha) > 100, alpha, SLOW)
    wait_until_settled(alpha, beta, timeout=SLOW)
    t.assertEqual(invocations(alpha, "cluster-lease.service", "wiki.service"), before)

with subtest("after a rollback of the size, the standby takes over all of it"):
    deploy(64, beta, witness, alpha)
    wait_until_settled(alpha, beta, timeout=SLOW)
    alpha.succeed("hotspare switchover")
    wait_for("the service", lambda: is_writing_to_volume(beta, "wiki"), beta, SLOW)
    t.assertGreater(capacity(beta), 100)
    assert_nothing_lost("wiki", beta, alpha, beta)
