# What is bad on one machine is told on all of them, with what to type, and moves the group if its file says so; a standby proves that it could start.
# lab-config: hold-down "1s"; health "move"
import json

import false_alarms


def status(node, *words):
    """Until one screen of `hotspare status` has all of them."""
    found = " | ".join(f"grep -F '{word}'" for word in words)
    node.wait_until_succeeds(f"(hotspare status || true) | tr '\\n' ' ' | {found}", timeout=30)


def check(node, name, script):
    node.succeed(f"mkdir -p /etc/hotspare/health.d; printf '#!/bin/sh\\n{script}\\n' > /etc/hotspare/health.d/{name}; chmod 755 /etc/hotspare/health.d/{name}")


start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("hotspare status")
for node in (alpha, beta, witness):
    # As in the service, but a look each 0.2 s.
    node.succeed("mkdir -p /run/systemd/system/hotspare-health.service.d; printf '[Service]\\nExecStart=\\nExecStart=hotspare health --every 200ms\\n' > /run/systemd/system/hotspare-health.service.d/fast.conf; systemctl daemon-reload; systemctl restart hotspare-health")

with subtest("a configuration that the standby's service refuses: found without starting anything, and told on the leader"):
    beta.succeed("echo nonsense > /etc/nginx/conf.d/broken.conf; systemctl start hotspare-doctor.service")
    status(alpha, "no standby: default runs on alpha", "nginx.service: cannot start on this node: unexpected end of file", "on beta, run `hotspare health`")
    beta.fail("systemctl is-active nginx")
    assert "/usr/sbin/nginx -t -q" in beta.fail("hotspare health")
    t.assertIn("cannot start on this node", str(false_alarms.alarms(alpha)))  # the negative control of the check for false alarms
    beta.succeed("rm /etc/nginx/conf.d/broken.conf; hotspare doctor --start")
    alpha.wait_until_succeeds("hotspare status")

with subtest("a warning is told there alone, and moves nothing"):
    check(alpha, "licence", "echo it ends next week; exit 1")
    alpha.wait_until_succeeds("(hotspare health || true) | grep 'warn.*licence: it ends next week'")
    alpha.succeed("hotspare status | grep 'ends next week'")
    beta.succeed("hotspare status")
    alpha.succeed("rm /etc/hotspare/health.d/licence")

with subtest("a full file system that no service uses is only a warning"):
    alpha.succeed("mkdir /srv/backup; mount -t tmpfs -o size=4m tmpfs /srv/backup; head -c 4M /dev/zero > /srv/backup/old || true")
    alpha.wait_until_succeeds("hotspare status | grep 'warning  /srv/backup: 100 % full'")
    alpha.succeed("umount /srv/backup")

with subtest("the other nodes show a critical finding of the witness"):
    check(witness, "fan", "echo it has stopped; exit 2")
    status(alpha, "DEGRADED", "reason: witness: ", "it has stopped", "on witness, run `hotspare health`")
    witness.fail("hotspare status --check")
    witness.succeed("rm /etc/hotspare/health.d/fan")
    alpha.wait_until_succeeds("hotspare status")

with subtest("a file system that is full: the group leaves, and every node says why it doesn't come back"):
    alpha.succeed("mkdir /var/lib/nginx/shop; mount -t tmpfs -o size=4m tmpfs /var/lib/nginx/shop; head -c 4M /dev/zero > /var/lib/nginx/shop/log || true")
    beta.wait_for_unit("cluster-up.service")
    status(beta, "no standby", "alpha: ", "/var/lib/nginx/shop: 100 % full", "on alpha, run `hotspare health`")
    assert "this node is unhealthy (/var/lib/nginx/shop: 100 % full" in alpha.succeed("hotspare events")
    assert json.loads(alpha.execute("hotspare health --json")[1])[0]["grade"] == "bad"

with subtest("it is mended: ready, and nothing moves"):
    alpha.succeed("rm /var/lib/nginx/shop/log")
    beta.wait_until_succeeds("hotspare status")
    beta.succeed("systemctl is-active cluster-up.service")

with subtest("without that line a check that turns bad is told, and nothing moves"):
    for node in (alpha, beta, witness):
        node.succeed("sed -i 's/health \"move\"//' /etc/hotspare/cluster.kdl; hotspare apply")
    beta.wait_until_succeeds("hotspare status")
    check(beta, "queue", "echo 9000 mails wait; exit 2")
    status(alpha, "DEGRADED default runs on beta, which reports a problem", "queue: 9000 mails wait", "on beta, run `hotspare health`")
    beta.succeed("rm /etc/hotspare/health.d/queue")
    alpha.wait_until_succeeds("hotspare status")
    beta.succeed("systemctl is-active cluster-up.service")
