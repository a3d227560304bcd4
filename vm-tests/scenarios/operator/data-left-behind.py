# `setup` refuses to leave a site behind, and its command works. An older package then never starts on that site's volume.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-unhealthy: alpha is off
import re

from data_site import DataSite, refuse, run

SETUP = "hotspare setup alpha beta witness --witness witness --outage-budget 6s --unit wiki.service --copy-from alpha --yes"
PACKAGE = {
    "DEBIAN/control": "Package: wiki\nVersion: {version}\nArchitecture: all\nMaintainer: none\nDescription: wiki\n",
    "DEBIAN/postinst": "#!/bin/sh\nsystemctl daemon-reload; systemctl try-restart wiki\n",
    "usr/sbin/wiki": "#!/bin/sh\nlogger -t wiki {version}\nexec sleep infinity\n",
    "usr/lib/systemd/system/wiki.service": "[Service]\nExecStart=/usr/sbin/wiki\n",
    "etc/wiki.conf": "root /srv/site\n",
}


def install(node, version):
    node.succeed("mkdir -p /root/wiki/{DEBIAN,etc,usr/sbin,usr/lib/systemd/system}")
    for path, text in PACKAGE.items():
        node.copy_text(f"/root/wiki/{path}", text.format(version=version))
    node.succeed("chmod +x /root/wiki/{DEBIAN/postinst,usr/sbin/wiki}; dpkg-deb -b /root/wiki /root/wiki.deb; dpkg -i /root/wiki.deb")


def assert_stays_ok():
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    alpha.succeed("for second in 1 2 3 4 5; do sleep 1; hotspare status; done")


DataSite(alpha, beta, witness)
witness.succeed("rm /etc/hotspare/cluster.kdl")
for node in (alpha, beta):
    install(node, "1.0-1")
alpha.succeed("systemctl stop app; mkdir /srv/site; head -c 1M /dev/urandom > /srv/site/logo; systemctl start wiki")

with subtest("a third machine with the same service keeps its files"):
    install(witness, "1.0-1")
    refuse(alpha, SETUP.replace("--witness witness", ""), "add --witness witness")
    witness.succeed("systemctl start wiki")
    refuse(alpha, SETUP.replace("--witness witness", "").replace("--copy-from alpha", ""), "add --witness witness")
    witness.succeed("systemctl stop wiki")
    run(alpha, SETUP.replace("--witness witness", "--all-candidates --exclude /srv/site --dry-run"))

with subtest("the files of login users count for a server that hands them out"):
    for node in (alpha, beta):
        node.copy_text("/etc/systemd/system/vsftpd.service", "[Service]\nExecStart=sleep infinity\n")
        node.succeed("useradd -m ann; useradd -m bob; systemctl start vsftpd")
    alpha.succeed("echo 1 > /home/ann/report")
    refusal = alpha.fail(f"{SETUP.replace('wiki', 'vsftpd')} 2>&1", timeout=120)
    t.assertRegex(refusal, r"add: --exclude /home/ann\s*$")
    t.assertRegex(refusal, "To replicate it, run: .* --data /home/ann --data /home/bob")

with subtest("--yes does not leave a site behind, and the printed command replicates it"):
    refusal = alpha.fail(f"{SETUP} 2>&1", timeout=120)
    t.assertIn("add: --exclude /srv/site", refusal)
    alpha.fail("test -e /etc/hotspare/cluster.kdl")
    run(alpha, f"{SETUP} --exclude /srv/site --dry-run")
    complete = re.search(r"To replicate it, run: (.*)", refusal)[1] + " --size 40M"

with subtest("a source that lacks another node's data is refused"):
    beta.succeed("mkdir /srv/site; head -c 1M /dev/urandom > /srv/site/logo; echo 1 > /srv/site/order")
    refuse(alpha, complete, "beta has data that alpha lacks, such as /srv/site/order", "--ignore-data-of beta")
    run(alpha, f"{complete} --ignore-data-of beta --sync")
    alpha.succeed("findmnt -O sync /srv/site")

with subtest("a distribution's revision costs no protection"):
    install(alpha, "1.0-2")
    assert_stays_ok()

with subtest("a newer version on the primary makes the standby ineligible until it has that version"):
    install(alpha, "2.0-1")
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'wiki 1.0 is older than its data (2.0)'")
    t.assertEqual(witness.execute("hotspare status --check")[0], 1)
    refuse(beta, "hotspare force --older-service default --reason 'it can read the data' --yes", "still runs on alpha")
    install(beta, "2.0-1")
    assert_stays_ok()

with subtest("after a power cut, the older version starts only by an operator's decision"):
    install(alpha, "3.0-1")
    beta.wait_until_succeeds("(hotspare status || true) | grep 'older than its data (3.0)'")
    alpha.crash()
    beta.wait_until_succeeds("(hotspare status || true) | grep ^DOWN", timeout=30)
    beta.succeed("sleep 8; test -z \"$(journalctl -q -t wiki)\"")
    run(beta, "hotspare force --older-service default --reason 'it can read the data' --yes")
    beta.wait_until_succeeds("systemctl is-active wiki && test -s /srv/site/logo", timeout=30)
