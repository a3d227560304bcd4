# An edit copies a directory while its service runs, shows how far it has come, and can be withdrawn until the service stops.
# lab-packages: openssh-server libnbd-bin fuse3 e2fsprogs rsync
# lab-slow: yes
from fixtures.convergence import FILES, assert_nothing_lost, invocations, is_writing_to_volume, notices, wait_for, writer_unit
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"
BIND = 'bind "/srv/data/wiki" "/var/lib/wiki"'
VOLUME = 'volume "data" {\nbacking "/var/lib/data.img"\ncreate size="96MiB"\nmount "/srv/data" type="ext4"\n@BIND\n}'
GROUP = f'group "default" {{\ncandidates alpha beta\noutage-budget "8s"\nunit nginx.service\n@UNIT\n{VOLUME}\n}}\n'
TEXT = (alpha.root / CONFIG[1:]).read_text().split("group")[0] + GROUP
BEFORE, AFTER = TEXT.replace("@BIND", "").replace("@UNIT", ""), TEXT.replace("@BIND", BIND).replace("@UNIT", "unit wiki.service")
# At this rate, the copy takes 16 seconds.
SLOW_RSYNC = '#!/bin/sh\nexec /usr/bin/rsync --bwlimit=1M "$@"\n'


def apply(text):
    for node in (witness, beta, alpha):
        node.copy_text(CONFIG, text)
        node.succeed("hotspare apply")


for node in (alpha, beta, witness):
    for path, text in (FILES | {CONFIG[1:]: BEFORE, **{f"etc/systemd/system/{it}.service": writer_unit(it) for it in ("wiki", "forum")}}).items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
logins(alpha, beta, witness)
alpha.wait_until_succeeds("mountpoint /srv/data && hotspare status --wait 10s", timeout=120)
alpha.copy_text("/usr/local/bin/rsync", SLOW_RSYNC)
alpha.succeed("chmod +x /usr/local/bin/rsync; mkdir /var/lib/wiki; systemctl start wiki; head -c 16M /dev/urandom > /var/lib/wiki/blob")
digest = alpha.succeed("sha256sum /var/lib/wiki/blob")
running = invocations(alpha, "wiki.service", "nginx.service")

with subtest("status shows the copy, and withdrawing the edit leaves nothing behind"):
    apply(AFTER)
    wait_for("progress", lambda: any("copying data to the volume" in it for it in notices(beta)), beta)
    apply(BEFORE)
    alpha.succeed("hotspare status --wait 60s")
    t.assertEqual(alpha.succeed("ls -A /srv/data").split(), ["lost+found"])
    t.assertEqual(invocations(alpha, "wiki.service", "nginx.service"), running)

with subtest("push refuses the edit if the primary lacks rsync"):
    alpha.succeed("mkdir /root/bin /root/local; mv /usr/bin/rsync /root/bin; mv /usr/local/bin/rsync /root/local")
    beta.copy_text(CONFIG, AFTER)
    t.assertRegex(beta.fail("hotspare push 2>&1"), "(?s)no changes were made.*rsync is not installed")
    alpha.succeed("mv /root/bin/rsync /usr/bin; mv /root/local/rsync /usr/local/bin")

with subtest("push shows the copy too, and the service stops for a fraction of it"):
    beta.copy_text(CONFIG, AFTER)
    t.assertIn("100%  copying the data", beta.succeed("hotspare push 2>&1", timeout=150))
    wait_for("import", lambda: is_writing_to_volume(alpha, "wiki"), alpha)
    times = [float(line.split()[1]) for line in alpha.succeed("cat /var/lib/wiki/log").splitlines()]
    pause = max(later - earlier for earlier, later in zip(times, times[1:], strict=False))
    log.info(f"the service stopped for {pause:.1f} s")
    t.assertLess(pause, 16)

with subtest("the standby has all of it"):
    beta.succeed("hotspare status --wait 60s", "hotspare switchover")
    t.assertEqual(beta.succeed("sha256sum /var/lib/wiki/blob"), digest)
    assert_nothing_lost("wiki", beta, alpha, beta)

with subtest("the directory cannot return over newer local files"):
    apply(BEFORE)
    beta.succeed("hotspare status --wait 60s")
    beta.wait_until_succeeds("touch -d '+1 minute' /var/lib/wiki/newer")
    beta.copy_text(CONFIG, AFTER)
    t.assertIn("/var/lib/wiki/newer was written after", beta.fail("hotspare push 2>&1"))
    beta.succeed("rm /var/lib/wiki/newer; hotspare push", timeout=120)
    t.assertEqual(beta.succeed("sha256sum /var/lib/wiki/blob"), digest)

with subtest("status tells if a service is down for a copy, also after another edit"):
    beta.copy_text("/usr/local/bin/rsync", SLOW_RSYNC)
    beta.succeed("chmod +x /usr/local/bin/rsync; mkdir /var/lib/forum; head -c 24M /dev/urandom > /var/lib/forum/blob")
    text = AFTER.replace(BIND, BIND + "\n" + BIND.replace("wiki", "forum")).replace("unit wiki.service", "unit wiki.service; unit forum.service")
    apply(text)
    apply(text + "// edited\n")
    beta.wait_until_succeeds("(hotspare status || true) | grep 'reason: .*forum.service waits until it has finished copying'")
    t.assertEqual(beta.execute("hotspare status --wait 1s")[0], 75)
    beta.succeed("hotspare status --wait 100s", timeout=120)
    wait_for("import", lambda: is_writing_to_volume(beta, "forum"), beta)
