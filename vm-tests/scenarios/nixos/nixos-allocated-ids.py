# A service whose ID NixOS has allocated joins a group without usermod or chown, although that ID is taken on the standby.
# lab-machines: alpha beta
# lab-packages: rsync
# lab-slow: yes
from volumes import wait_equal

start_all()
alpha.wait_for_unit("notes.service")
allocated = alpha.succeed("id -u notes").strip()
alpha.succeed("runuser -u notes -- sh -c 'umask 077; echo old > /var/lib/notes/kept'")
beta.wait_for_unit("multi-user.target")
beta.succeed(f"getent passwd {allocated} || PATH=$PATH:/usr/sbin useradd --system --no-user-group --uid {allocated} other")


def assert_serves(node):
    node.wait_until_succeeds("mountpoint /var/lib/notes")
    node.wait_for_unit("notes.service")
    t.assertEqual(node.succeed("stat -c %U:%G /var/lib/notes{,/kept,/hosts} | sort -u").strip(), "notes:notes")
    t.assertEqual(node.succeed("runuser -u notes -- cat /var/lib/notes/kept").strip(), "old")
    t.assertEqual(node.succeed("tail -1 /var/lib/notes/hosts").strip(), node.name)


with subtest("the switch imports the data, and the account keeps its ID"):
    for node in (beta, alpha):
        node.succeed("/run/booted-system/specialisation/cluster/bin/switch-to-configuration test")
    assert_serves(alpha)
    t.assertEqual(alpha.succeed("id -u notes").strip(), allocated)

with subtest("the same account owns the files on the standby, where it has another ID"):
    t.assertNotEqual(beta.succeed("id -u notes").strip(), allocated)
    wait_equal(alpha, beta)
    alpha.succeed("hotspare switchover default")
    assert_serves(beta)

with subtest("the first node can use what the second has written"):
    beta.succeed("runuser -u notes -- sh -c 'umask 077; echo new > /var/lib/notes/added'")
    wait_equal(beta, alpha)
    beta.succeed("hotspare switchover default")
    assert_serves(alpha)
    t.assertEqual(alpha.succeed("runuser -u notes -- cat /var/lib/notes/added").strip(), "new")
    wait_equal(alpha, beta)
