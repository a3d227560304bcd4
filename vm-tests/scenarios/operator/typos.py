# A mistaken edit is refused or undone, the service keeps its address and its data, and each command reports the truth.
# lab-packages: openssh-server libnbd-bin fuse3 e2fsprogs rsync
from fixtures.convergence import FILES, assert_nothing_lost, invocations, is_writing_to_volume, wait_until_settled, writer_unit
from packages import logins

CONFIG, ACTIVE = "/etc/hotspare/cluster.kdl", "/run/hotspare-config/active"
PROPERTY = "busctl get-property org.hotspare.Config1 /org/hotspare/Config1 org.hotspare.Config1"
NODES = (alpha, beta, witness)
GOOD = (alpha.root / CONFIG[1:]).read_text().split("group")[0]
GOOD += """group "default" {
    candidates "alpha" "beta"
    outage-budget "6s"
    volume "data" {
        backing "/var/lib/data.img"
        create size="64MiB"
        mount "/srv/data" type="ext4"
        bind "/srv/data/wiki" "/var/lib/wiki"
    }
    unit "nginx.service"
    unit "wiki.service"
    address "192.0.2.100/24" interface="eth1"
}
"""
NEW_VOLUME = 'volume "media" port=7410 {\nbacking "/var/lib/media.img"\ncreate size="48MiB"\nmount "/srv/media" type="ext4" options="noatim"\n}'
UNITS = {
    "wiki": writer_unit("wiki", "ExecStartPre=/bin/sh -c '[ $(hostname) != typo ]'"),
    "broken": "[Service]\nExecStart=/usr/bin/false\n",
}


def edit(old, new, *nodes):
    t.assertIn(old, GOOD)
    for node in nodes:
        node.copy_text(CONFIG, GOOD.replace(old, new))


def assert_unharmed():
    for node in NODES:
        t.assertEqual(node.succeed(f"cat {ACTIVE}"), GOOD)
        node.copy_text(CONFIG, GOOD)
    beta.succeed("hotspare status --wait 40s")
    t.assertEqual(invocations(alpha, "cluster-lease.service"), gate)
    t.assertTrue(is_writing_to_volume(alpha, "wiki"))
    client.succeed("curl -sf -m 2 192.0.2.100/who | grep -x alpha")


for node in NODES:
    files = FILES | {f"etc/systemd/system/{name}.service": text for name, text in UNITS.items()} | {CONFIG[1:]: GOOD}
    for path, text in files.items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
logins(*NODES)
alpha.succeed("hotspare status --wait 60s", timeout=90)
wait_until_settled(alpha, beta)
gate = invocations(alpha, "cluster-lease.service")

with subtest("push refuses what a node cannot run"):
    for old, new, reason in (
        ("data.img", "date.img", "/var/lib/date.img does not exist"),
        ("64MiB", "46MiB", "cannot shrink"),
        ('"ext4"', '"xfs"', "cannot be mounted as xfs"),
        ('"ext4"', '"ext4" options="noatim"', "cannot be mounted as ext4 with noatim"),
        ("/srv/data/wiki", "/srv/data/wkii", "would hide that of /var/lib/wiki"),
        ("/srv/data/wiki", "/srv/data", "would hide that of /var/lib/wiki"),
        ('unit "wiki.service"', 'unit "wiki.service"; check "tcp" "127.0.0.1:222"', "new check 127.0.0.1:222 fails"),
        ("/var/lib/wiki", "/var/lib/wkii", "wiki.service uses /var/lib/wiki"),
        ("192.0.2.100", "192.0.3.100", "is in no network of this machine"),
        ('unit "wiki.service"', 'unit "wiki.service"; check "exec" "/usr/bin/ture"', "/usr/bin/ture does not exist"),
        ('"eth1"', '"eth2"', "its network is on eth1"),
        ("192.0.2.100", client.succeed("ip -o -4 address show eth1 | grep -o '192.0.2.[0-9]*' | head -1").strip(), "another host has this address"),
    ):
        edit(old, new, beta)
        t.assertIn(reason, beta.fail("hotspare push 2>&1"))
    assert_unharmed()

with subtest("a reload or a restart loads no edit"):
    edit('unit "wiki.service"', "", alpha)
    alpha.succeed("systemctl daemon-reload; systemctl restart hotspare-leased hotspare-arbiter hotspare-converge hotspare-keep")
    t.assertEqual(alpha.execute("hotspare status --wait 3s")[0], 75)
    assert_unharmed()

with subtest("a witness names its pending edit"):
    witness.succeed("cp /etc/hotspare/cluster.kdl /root; sed -i '/^ *candidates /a moves-per-hour 21' /etc/hotspare/cluster.kdl")
    t.assertIn("pending: /etc/hotspare/cluster.kdl has changed", witness.execute("hotspare status -v")[1])
    witness.succeed("cp /root/cluster.kdl /etc/hotspare")

with subtest("push undoes a change that breaks the group"):
    for old, new, reason in (
        ('unit "wiki.service"', 'unit "broken.service"', "broken.service has failed"),
        ('unit "wiki.service"', 'unit "wiki.service"; probe "tcp" "127.0.0.1:81"', "probe tcp 127.0.0.1:81 has failed"),
        ('unit "wiki.service"', 'unit "wiki.service"; hostname "typo"', "wiki.service has failed"),
        ('unit "wiki.service"', f'unit "wiki.service"\n{NEW_VOLUME}', "/srv/media cannot be mounted with noatim"),
    ):
        edit(old, new, beta)
        t.assertRegex(beta.fail("hotspare push 2>&1", timeout=120), f"undone.*on alpha: {reason}")
        t.assertEqual(beta.succeed(f"cat {CONFIG}"), GOOD.replace(old, new))
        t.assertIn(reason, beta.fail("hotspare status --wait 2>&1"))
        for node in NODES:
            node.fail(f"test -e {CONFIG}.replaced")
        beta.wait_until_succeeds(f"{PROPERTY} State | grep undone && {PROPERTY} Pending | grep '{reason}'", timeout=10)
        assert_unharmed()
    wait_until_settled(alpha, beta)

with subtest("push fails if a new group does not start"):
    beta.copy_text(CONFIG, GOOD + 'group "other" { candidates "alpha" "beta"; outage-budget "6s"; unit "broken.service"; }\n')
    t.assertIn("the new group other has failed", beta.fail("hotspare push 2>&1", timeout=120))
    beta.copy_text(CONFIG, GOOD)
    beta.succeed("hotspare push", timeout=120)
    for node in (alpha, beta):
        node.succeed("systemctl reset-failed")
    assert_unharmed()

with subtest("without SSH, the standby follows a refusal on the primary, across its own reboots"):
    client.succeed("ip address add 192.0.2.101/24 dev eth1")
    edit('interface="eth1"', 'interface="eth1"; address "192.0.2.101/24" interface="eth1"', *NODES)
    beta.succeed("hotspare apply", "sync")
    beta.reboot()
    t.assertIn("another host", alpha.fail("hotspare apply 2>&1"))
    beta.wait_until_succeeds("hotspare status | grep 'does not work on alpha: 192.0.2.101/24'", timeout=40)
    beta.succeed("sync")
    beta.reboot()
    beta.wait_until_succeeds("hotspare status", timeout=60)
    t.assertEqual(beta.succeed(f"cat {ACTIVE}"), GOOD)

with subtest("it follows again once the primary has accepted the change"):
    client.succeed("ip address del 192.0.2.101/24 dev eth1")
    for node in (witness, alpha):
        node.succeed("hotspare apply")
    alpha.succeed("hotspare status --wait 40s")
    client.succeed("curl -sf -m 2 192.0.2.101/who | grep -x alpha")

with subtest("push returns when the change is in effect"):
    edit('"ext4"', '"ext4" options="noatime"', beta)
    beta.succeed("hotspare push", timeout=120)
    alpha.succeed("findmnt -no OPTIONS /srv/data | grep noatime; ! ip address | grep 192.0.2.101")
    t.assertEqual(invocations(alpha, "cluster-lease.service"), gate)
    alpha.wait_until_succeeds(f"{PROPERTY} State | grep in-effect && {PROPERTY} Generation | grep $(cat /run/hotspare/digest)", timeout=10)
    assert_nothing_lost("wiki", alpha, alpha)
