# The static arm64 witness, under qemu-user and outside systemd, joins with one command on each side, follows changes, and votes in a failover.
# lab-packages: openssh-server openssh-client qemu-user
# lab-spares: cloud
# lab-witness: aarch64
# lab-config: outage-budget "8s"
# lab-slow: yes
import json

from cluster import BUILT
from packages import logins

FILE = "/etc/hotspare/cluster.kdl"
PROCESSES = "-f '^qemu-aarch64 .*hotspare witness'"


def start_witness():
    cloud.succeed("setsid -f hotspare witness >>/var/log/witness.log 2>&1")


def register():
    return next(it for it in json.loads(cloud.succeed("hotspare status"))[0]["groups"] if it["name"] == "default")


def fail_over(old, new):
    """Only the vote of cloud can give `new` a majority."""
    new.wait_until_succeeds("hotspare status", 90)
    old.crash()
    client.wait_until_succeeds(f"curl -sf -m 1 http://vip/who | grep -x {new.name}", 60)
    t.assertEqual(register()["recorded"], new.name)


for program in cloud.root.glob("usr/bin/hotspare*"):
    program.unlink()
cloud.copy_from_host(str(BUILT.parent / "witness/aarch64/hotspare"), "/opt/hotspare")
start_all()
cloud.copy_text("/usr/bin/hotspare", '#!/bin/sh\nexec qemu-aarch64 /opt/hotspare "$@"\n')
cloud.succeed("chmod +x /usr/bin/hotspare")
logins(alpha, beta, witness, cloud)
alpha.wait_until_succeeds("hotspare status", 60)

with subtest("a witness that is not running, or has no disk, is refused"):
    t.assertIn("`hotspare witness` is not running", alpha.fail("hotspare voters alpha beta cloud"))
    alpha.fail(f"grep cloud {FILE}")
    overlay = "mount -t tmpfs none /mnt; cd /mnt; mkdir a b c; mount -t overlay none -o lowerdir=/mnt/a,upperdir=/mnt/b,workdir=/mnt/c"
    for mount in ("mount -t tmpfs none", overlay):
        t.assertIn("it is in memory", cloud.fail(f"unshare -m sh -ec '{mount} /etc/hotspare; timeout 20 hotspare witness'"))

with subtest("it replaces the previous witness"):
    start_witness()
    t.assertIn("the voters are now alpha, beta, cloud", alpha.succeed("hotspare voters alpha beta cloud", timeout=300))
    witness.crash()
    t.assertIn("already running", cloud.fail("hotspare witness"))

with subtest("it follows a change of the configuration and of its key, but cannot become a candidate"):
    alpha.succeed(f"echo '// changed' >>{FILE}; hotspare push")
    key = cloud.succeed("cat /etc/hotspare/node.key")
    alpha.succeed("hotspare rotate-key cloud", timeout=180)
    t.assertNotEqual(cloud.succeed("cat /etc/hotspare/node.key"), key)
    t.assertEqual(cloud.succeed(f"cat {FILE}"), alpha.succeed("cat /etc/hotspare/last-good"))
    t.assertRegex(alpha.succeed("hotspare config list"), "alpha, beta, cloud")
    alpha.succeed(f"""cp {FILE} /tmp/good.kdl; sed -i 's/candidates "alpha" "beta"/& "cloud"/' {FILE}""")
    t.assertIn("cannot be a candidate", alpha.fail("hotspare push"))
    alpha.succeed(f"cp /tmp/good.kdl {FILE}")
    t.assertIn("cloud were not tested: it is a standalone witness", alpha.execute("hotspare doctor")[1])

with subtest("a killed arbiter is restarted, and votes in a failover"):
    killed = cloud.succeed(f"pgrep -n {PROCESSES}").strip()
    cloud.succeed(f"kill -KILL {killed}")
    cloud.wait_until_succeeds("hotspare status")
    epoch = register()["epoch"]
    fail_over(alpha, beta)
    t.assertEqual(register()["epoch"], epoch + 1)
    alpha.start()
    beta.wait_until_succeeds("hotspare status", 90)
    beta.succeed("hotspare timeline")

with subtest("after a power cut it keeps its register, and does not vote with another machine's addresses"):
    cloud.crash()
    beta.wait_until_fails("hotspare status")
    cloud.start()
    cloud.wait_for_unit("ssh.service")
    cloud.succeed("ip addr del 192.0.2.5/24 dev eth1; ip addr del 198.51.100.5/24 dev eth2")
    start_witness()
    cloud.wait_until_succeeds("hotspare status | grep 'may be a copy'")
    cloud.succeed("ip addr add 192.0.2.5/24 dev eth1; ip addr add 198.51.100.5/24 dev eth2")
    beta.wait_until_succeeds("hotspare status", 90)
    t.assertEqual((register()["epoch"], register()["recorded"]), (epoch + 1, "beta"))

with subtest("it leaves, and founds a new cluster"):
    beta.succeed("hotspare dissolve --yes", timeout=120)
    t.assertEqual(cloud.succeed(f"pgrep -c {PROCESSES}; find /etc/hotspare -name '*.register'"), "1\n")
    beta.succeed("hotspare setup alpha beta cloud --address 192.0.2.100/24 --unit nginx.service --outage-budget 8s", timeout=180)
    fail_over(beta, alpha)
