# setup adds services to a running cluster whose candidates have different uids, and the standby runs them on their data.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
# lab-unhealthy: the broker names its data after one host
from data_site import SETUP, SETUP_WITHOUT_VOLUME, DataSite, refuse, run

NODES = "hotspare setup alpha beta witness --witness witness --outage-budget 10s"
BROKER = f"{NODES} --group broker --unit broker.service --data /srv/broker --size 40M --ignore-data-of beta"
WEB = f"{NODES} --group web --unit nginx.service --address 192.0.2.100/24 --addresses-first"
HAS_STANDBY = "(hotspare status || true) | grep '^DEGRADED broker runs on .*, but may not work the same'"
# Like RabbitMQ, it has a private configuration and names its data after the host.
UNIT = """[Service]
User=broker
ExecStartPre=/bin/sh -ec 'cat /etc/broker/secret; mkdir -p /srv/broker/$(cat /etc/broker/secret) /srv/broker/db/node@$(hostname); echo start >> /srv/broker/db/node@$(hostname)/starts'
ExecStart=/bin/sh -c 'exec sleep infinity 3>> /srv/broker/db/node@$(hostname)/starts'
"""
# Like Debian's rpc.statd, this member drops its privileges itself, and owns no replicated file.
HELPER = """[Unit]
PartOf=broker.service
[Service]
ExecStart=setpriv --reuid=helper sleep infinity
"""

site = DataSite(alpha, beta, witness)
for node, order, uid in ((alpha, "broker other", 401), (beta, "other broker", 402)):
    node.copy_text("/etc/systemd/system/broker.service", f"[Unit]\nWants=helper.service\n{UNIT}")
    node.copy_text("/etc/systemd/system/helper.service", HELPER)
    node.succeed(
        f"for name in {order}; do useradd --system $name; install -d -m 700 -o $name -g $name /etc/$name /srv/$name; done",
        f"useradd --system --uid {uid} --gid nogroup --home-dir /var/lib/queue helper; install -d -o helper /var/lib/queue/state",
        "touch /etc/broker/secret; install -m 2755 -g broker /bin/true /usr/local/bin/submit; systemctl start broker",
    )
run(alpha, SETUP_WITHOUT_VOLUME)
first = alpha.succeed("systemctl show -P InvocationID app")

with subtest("a second service needs a group of its own"):
    refuse(alpha, SETUP.replace("app.service", "nginx.service"), "lacks nginx.service", "--group")
    refuse(alpha, f"{SETUP} --hostname app", 'lacks `hostname "app"`')
    refuse(alpha, f"{SETUP} --group again", "already belongs")
    beta.succeed("systemctl start nginx")
    for node in (alpha, beta):
        node.copy_text("/etc/systemd/system/cache.service", "[Service]\nExecStart=sleep infinity\n")
    alpha.succeed("systemctl start cache")
    refuse(alpha, f"{NODES} --group web --unit cache.service --unit nginx.service --data /var/www --size 40M", "nginx.service runs only elsewhere")
    t.assertIn("hotspare rehearse web", run(alpha, WEB))
    witness.succeed("curl -sf -m 10 vip/who")
    t.assertIn("Group web already exists", run(alpha, WEB))

with subtest("the checks name different ids, an account in use and data that is tied to the host name"):
    refuse(alpha, BROKER, "user broker has uid", "user helper has uid 401", "--align-ids")
    beta.succeed("systemd-run -q --service-type=exec --unit=other --uid=other sleep infinity")
    refuse(alpha, f"{BROKER} --align-ids", "stop other.service")
    beta.succeed("systemctl stop other")
    refuse(alpha, f"{BROKER} --align-ids", "/srv/other has that id")
    beta.succeed("usermod --home /srv/other other")
    for option in ("", "--hostname mq"):
        refuse(alpha, f"{BROKER} --align-ids {option} --dry-run", "/srv/broker/db/node@alpha is named after the host")
        plan = run(alpha, f"{BROKER} --align-ids {option} --ignore-name /srv/broker/db/node@alpha --dry-run")
        t.assertNotIn("will stay behind", plan)
    refuse(alpha, f"{NODES} --group broker --unit broker.service --dry-run", "--data /srv/broker")
    for node in (alpha, beta):
        node.copy_text("/etc/systemd/system/queue.target", "[Unit]\nWants=broker.service\n")
    refuse(alpha, f"{NODES} --group broker --unit queue.target --dry-run", "broker.service uses /srv/broker")
    for node in (alpha, beta):
        node.succeed("rm /etc/systemd/system/queue.target")
    t.assertNotEqual(alpha.succeed("id broker"), beta.succeed("id broker"))
    alpha.fail("grep broker /etc/hotspare/cluster.kdl")

with subtest("accounts and their files change together"):
    beta.copy_text("/usr/local/sbin/usermod", '#!/bin/sh\nhotspare status -v > /run/during\nexec /usr/sbin/usermod "$@"\n')
    beta.succeed("chmod +x /usr/local/sbin/usermod")
    log.info(alpha.succeed(f"{BROKER} --align-ids --hostname alpha 2>&1", timeout=600))
    t.assertIn("is changing the owners", beta.succeed("cat /run/during"))
    t.assertNotIn("is changing the owners", beta.execute("hotspare status -v")[1])
    for command in ("id broker", "id helper", "stat -c '%U:%G %a' /var/lib/queue/state /etc/broker /etc/other /usr/local/bin/submit"):
        t.assertEqual(alpha.succeed(command), beta.succeed(command))
    t.assertEqual(beta.succeed("stat -c %U:%G /srv/other").strip(), "other:other")
    repeated = run(alpha, f"{BROKER} --align-ids --hostname alpha")
    t.assertIn("no data will be copied", repeated)
    t.assertNotIn("will change from", repeated)

with subtest("ids are aligned on an existing volume, without a restart"):
    invocation = alpha.succeed("systemctl show -P InvocationID broker")
    beta.succeed("rm -rf /srv/broker.before-hotspare; usermod --uid 403 broker; chown -R 403 /etc/broker")
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'user broker has uid 403'")
    aligned = run(alpha, "hotspare volume add broker --group broker --data /srv/broker --align-ids")
    t.assertIn("beta: user broker will change from uid 403", aligned)
    for command in ("id broker", "stat -c %u /etc/broker"):
        t.assertEqual(alpha.succeed(command), beta.succeed(command))
    alpha.wait_until_fails("(hotspare status || true) | grep 'user broker has uid'")
    t.assertEqual(alpha.succeed("systemctl show -P InvocationID broker"), invocation)

with subtest("a file on the volume of an independent group is reported"):
    alpha.succeed("hotspare switchover web --to alpha")
    alpha.succeed("systemd-run -q --service-type=exec --unit=upload --slice=cluster-web.slice -p StandardOutput=append:/srv/broker/upload sleep infinity")
    t.assertIn("fails over separately", alpha.fail("hotspare drift --group web"))
    alpha.succeed("systemctl stop upload; rm /srv/broker/upload; hotspare switchover web --to beta")

with subtest("the standby finds the data, and a rehearsal notices if it does not"):
    count = "wc -l < /srv/broker/db/node@alpha/starts"
    starts = int(alpha.succeed(count))
    run(alpha, "hotspare rehearse broker")
    t.assertEqual(int(alpha.succeed(count)), starts + 2)
    local = "[Service]\nStateDirectory=stray\nExecStartPre=/bin/sh -c 'echo 1 > /var/lib/stray/table'\n"
    beta.succeed("mkdir -p /etc/systemd/system/broker.service.d")
    beta.copy_text("/etc/systemd/system/broker.service.d/local.conf", local)
    beta.succeed("systemctl daemon-reload")
    refuse(alpha, "hotspare rehearse broker", "It has written to /var/lib/stray")
    beta.succeed("touch /var/lib/stray/table")
    refuse(alpha, "hotspare rehearse broker", "the data in /var/lib/stray on beta is not replicated")
    beta.succeed("rm -r /var/lib/stray /etc/systemd/system/broker.service.d/local.conf; systemctl daemon-reload")
    beta.succeed("echo extra > /etc/broker/secret")
    refuse(alpha, "hotspare rehearse broker", "It has created /srv/broker/extra")
    run(alpha, "sed -i /hostname/d /etc/hotspare/cluster.kdl; hotspare push")
    alpha.wait_until_succeeds(HAS_STANDBY, timeout=90)
    refuse(alpha, "hotspare rehearse broker", "separate data", "node@alpha")
    alpha.fail("test -e /srv/broker/db/node@beta")
    t.assertEqual(alpha.succeed("systemctl show -P InvocationID app"), first)

with subtest("a rehearsal checks the groups that would move with it"):
    run(alpha, """sed -i -E '/^group "?broker"? /a follows "web"' /etc/hotspare/cluster.kdl; hotspare push""")
    alpha.wait_until_succeeds(HAS_STANDBY, timeout=90)
    refuse(alpha, "hotspare rehearse web", "separate data", "node@alpha")
