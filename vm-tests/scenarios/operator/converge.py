# A running group follows each edit by itself, in any order of the nodes, and what the edit does not touch keeps running.
# lab-packages: libnbd-bin fuse3 e2fsprogs rsync
from fixtures.convergence import FILES, assert_nothing_lost, invocations, is_writing_to_volume, notices, wait_for, wait_until_settled, writer_unit

CONFIG = "/etc/hotspare/cluster.kdl"
UNTOUCHED = ("cluster-lease.service", "nginx.service")
NODES = (alpha.root / CONFIG[1:]).read_text().split("group")[0]
lines = ['unit "nginx.service"', 'address "192.0.2.100/24" interface="eth1"']
binds, volumes, groups = [], [], []


def render():
    data = ['backing "/var/lib/data.img"', f'create size="{size}"', 'mount "/srv/data" type="ext4"', *binds]
    storage = ["\n".join(['volume "data" {', *data, "}"])] if size else []
    group = "\n".join(['candidates "alpha" "beta"', 'outage-budget "6s"', 'hold-down "1s"', *storage, *volumes, *lines])
    return f'{NODES}group "default" {{\n{group}\n}}\n' + "\n".join(groups)


def deploy(*nodes):
    for node in nodes:
        node.copy_text(CONFIG, render())
        node.succeed("hotspare apply")


def add_writer(name):
    lines.append(f'unit "{name}.service"')
    binds.append(f'bind "/srv/data/var/lib/{name}" "/var/lib/{name}"')


def waits_with(text):
    wait_for(text, lambda: any(text in it for it in notices(alpha)), alpha)


size = ""
for node in (alpha, beta, witness):
    (node.root / CONFIG[1:]).write_text(render())
    units = {f"etc/systemd/system/{name}.service": writer_unit(name) for name in ("wiki", "forum", "worker", "job")}
    units["etc/systemd/system/helper.service"] = "[Service]\nExecStart=sleep infinity\n"
    units["etc/systemd/system/broken.service"] = "[Service]\nExecStart=/usr/bin/false\n"
    for path, text in (FILES | units).items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
wait_until_settled(alpha, beta, timeout=90)
before = invocations(alpha, *UNTOUCHED)

with subtest("a service, an address and a probe wait for the last candidate"):
    lines += ['unit "helper.service"', 'address "192.0.2.101/24" interface="eth1"', 'probe "http" "http://127.0.0.1/who"']
    deploy(alpha, witness)
    waits_with("deployed to beta")
    alpha.fail("systemctl is-active helper")
    deploy(beta)
    for unit in ("helper.service", "cluster-probe-1.service"):
        alpha.wait_for_unit(unit)
    client.wait_until_succeeds("curl -sf -m 1 192.0.2.101/who")
    wait_until_settled(alpha, beta)

with subtest("removals wait for nobody, and an address that is renumbered keeps its connections"):
    client.succeed("systemd-run -q -u held -r bash -c 'exec 3<>/dev/tcp/192.0.2.101/80; until [ -e /run/go ]; do sleep 0.1; done; echo GET /who >&3; grep alpha <&3'")
    lines[:] = [line for line in lines if not any(word in line for word in ("helper", "probe", "192.0.2.100"))]
    deploy(alpha)
    alpha.wait_until_fails("systemctl is-active helper cluster-probe-1 cluster-address-2 || ip -o address | grep 192.0.2.100")
    client.succeed("touch /run/go")
    client.wait_until_succeeds("systemctl show -P SubState held | grep -x exited")
    deploy(beta, witness)
    wait_until_settled(alpha, beta)

with subtest("a new service and a new probe that do not work are undone"):
    lines += ['unit "broken.service"', 'probe "tcp" "127.0.0.1:81"']
    deploy(alpha, beta, witness)
    for node in (alpha, beta):
        node.wait_until_succeeds("(hotspare status || true) | grep 'does not work on alpha: broken.service has failed'")
    t.assertEqual(invocations(alpha, *UNTOUCHED), before)
    del lines[-2:]
    deploy(alpha, beta, witness)
    wait_until_settled(alpha, beta)

with subtest("a group is added, and stops cleanly when its voters lose it first"):
    groups.append('group "jobs" { candidates "alpha" "beta"; outage-budget "4s"; unit "job.service"; }')
    deploy(alpha, beta, witness)
    alpha.wait_for_unit("job.service", timeout=60)
    groups.clear()
    deploy(witness, beta)
    alpha.succeed("sleep 6; systemctl is-active job")
    deploy(alpha)
    alpha.wait_until_fails("systemctl is-active job cluster-lease@jobs")
    alpha.fail("journalctl -b | grep 'jobs: gate: .*\\(expired\\|killing\\)'")
    wait_until_settled(alpha, beta)

with subtest("the first volume imports the data of a service that runs on the primary"):
    alpha.succeed("systemctl start wiki")
    size = "96MiB"
    add_writer("wiki")
    deploy(alpha, witness)
    waits_with("deployed to beta")
    alpha.succeed("systemctl is-active wiki; test ! -e /var/lib/data.img")
    deploy(beta)
    wait_for("import", lambda: is_writing_to_volume(alpha, "wiki"), alpha)
    wait_until_settled(alpha, beta)
    assert_nothing_lost("wiki", alpha, alpha)

with subtest("a second volume is added, and a failover has both"):
    wiki = invocations(alpha, "wiki.service")
    volumes.append('volume "media" port=7410 {\nbacking "/var/lib/media.img"\ncreate size="64MiB"\nmount "/srv/media" type="ext4"\n}')
    deploy(witness, beta, alpha)
    alpha.wait_until_succeeds("mountpoint /srv/media && echo film > /srv/media/file && sync /srv/media/file /srv/media")
    wait_until_settled(alpha, beta)
    t.assertEqual((invocations(alpha, *UNTOUCHED), invocations(alpha, "wiki.service")), (before, wiki))

with subtest("two nodes with data need a choice, and the chosen standby imports it"):
    for node in (alpha, beta):
        node.succeed("systemctl start forum; until test -s /var/lib/forum/log; do sleep 0.1; done")
    add_writer("forum")
    deploy(alpha, beta, witness)
    waits_with("alpha and beta each have data for /var/lib/forum")
    lines.append('import-from "beta"')
    deploy(alpha, beta, witness)
    wait_for("import", lambda: is_writing_to_volume(beta, "forum"), beta)
    wait_until_settled(beta, alpha)
    t.assertEqual(beta.succeed("cat /srv/media/file"), "film\n")

with subtest("a power cut loses nothing"):
    beta.succeed("sync")
    acknowledged = {name: beta.succeed(f"cat /var/log/acknowledged/{name}").splitlines() for name in ("wiki", "forum")}
    beta.crash()
    for name, written in acknowledged.items():
        wait_for("failover", lambda name=name: is_writing_to_volume(alpha, name), alpha)
        t.assertLessEqual(set(written), set(alpha.succeed(f"cat /var/lib/{name}/log").splitlines()))
    assert_nothing_lost("wiki", alpha, alpha)

with subtest("a service is added beside a dead standby"):
    lines.append('unit "worker.service"')
    deploy(witness, alpha)
    alpha.wait_for_unit("worker.service")
