# One edit moves a unit or an address to another group, or removes a volume, in any order of the nodes and without a failover.
# lab-packages: libnbd-bin fuse3 e2fsprogs openssh-server openssh-client rsync
# lab-slow: yes
import time

from fixtures.convergence import FILES, assert_nothing_lost, group_status, invocations, is_writing_to_volume, notices, wait_for, wait_until_settled, writer_unit
from packages import logins

CONFIG = "/etc/hotspare/cluster.kdl"
NODES = (alpha.root / CONFIG[1:]).read_text().split("group")[0]
ADDRESS = 'address "192.0.2.101/24" interface="eth1"'
JOB, SPARE = 'unit "job.service"', 'unit "spare.service"'
# Each start and stop is noted with its time, which all containers share.
JOB_UNIT = """[Unit]
Requires=helper.service
[Service]
ExecStartPre=/bin/sh -c 'echo $(date +%%s.%%N) start >> /var/log/job'
ExecStart=sleep infinity
ExecStopPost=/bin/sh -c 'sleep 1; echo $(date +%%s.%%N) stop >> /var/log/job'
"""


def storage(name, port):
    mounts = f'mount "/srv/{name}" type="ext4"\nbind "/srv/{name}/state" "/var/lib/{name}"'
    return [f'volume "{name}" port={port} {{\nbacking "/var/lib/{name}.img"\ncreate size="64MiB"\n{mounts}\n}}', f'unit "{name}.service"']


WIKI, FORUM = storage("wiki", 7410), storage("forum", 7411)
groups = {"default": ['unit "nginx.service"', 'address "192.0.2.100/24" interface="eth1"', JOB, ADDRESS, *WIKI, *FORUM]}


def render():
    head = ['candidates "alpha" "beta"', 'outage-budget "6s"', 'hold-down "1s"']
    return NODES + "".join(f'group "{name}" {{\n' + "\n".join(head + lines) + "\n}\n" for name, lines in groups.items())


def deploy(*nodes):
    for node in nodes:
        node.copy_text(CONFIG, render())
        node.succeed("hotspare apply")


def push():
    alpha.copy_text(CONFIG, render())
    log.info(alpha.succeed("hotspare push 2>&1", timeout=150))


def remove(*lines, group="default"):
    groups[group] = [it for it in groups[group] if it not in lines]


def move(source, destination, *lines):
    remove(*lines, group=source)
    groups.setdefault(destination, []).extend(lines)


def primary(group):
    return {"alpha": alpha, "beta": beta}[group_status(alpha, group)["holder"]]


def terms():
    return [invocations(node, "cluster-lease.service", "cluster-lease@jobs.service", "nginx.service") for node in (alpha, beta)]


def assert_job_runs_in(group, slice):
    wait_until_settled(alpha, beta, timeout=60)
    node = primary(group)
    node.wait_until_succeeds(f"systemctl show -P ControlGroup job | grep /{slice}.slice/ && systemctl is-active helper", timeout=30)
    (beta if node is alpha else alpha).fail("systemctl is-active job helper")
    events = [line.split()[1] for line in sorted(line for each in (alpha, beta) for line in each.execute("cat /var/log/job 2>/dev/null")[1].splitlines())]
    t.assertEqual(events, ["start", "stop"] * (len(events) // 2) + ["start"])


def assert_address_is_on(node):
    client.wait_until_succeeds(f"curl -sf -m 1 192.0.2.101/who | grep {node.name}" if node is alpha else "ping -c 1 -W 1 192.0.2.101")
    t.assertEqual([it.execute("ip -o address | grep 192.0.2.101/")[0] == 0 for it in (alpha, beta)], [it is node for it in (alpha, beta)])


def assert_removed(name, *writers):
    for node in (alpha, beta):
        node.wait_until_fails(f"systemctl is-active {name} hotspare-volume@{name} hotspare-replicate@{name} || grep /srv/{name} /proc/mounts")
    wait_until_settled(alpha, beta)
    acknowledged = {line for node in writers for line in node.succeed(f"cat /var/log/acknowledged/{name}").splitlines()}
    for node in (alpha, beta):
        kept = node.succeed(f"debugfs -R 'cat /state/log' /var/lib/{name}.img 2>/dev/null").splitlines()
        t.assertLessEqual(acknowledged, set(kept))


for node in (alpha, beta, witness):
    (node.root / CONFIG[1:]).write_text(render())
    units = {f"etc/systemd/system/{name}.service": writer_unit(name) for name in ("wiki", "forum")}
    units |= {f"etc/systemd/system/{name}.service": "[Service]\nExecStart=sleep infinity\n" for name in ("helper", "spare", "other")}
    for path, text in (FILES | units | {"etc/systemd/system/job.service": JOB_UNIT}).items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
start_all()
logins(alpha, beta, witness)
wait_for("start", lambda: is_writing_to_volume(alpha, "forum"), alpha, 120)
assert_job_runs_in("default", "cluster-default")
untouched = invocations(alpha, "cluster-lease.service", "nginx.service")

with subtest("every candidate refuses to remove a volume without its service"):
    complete = groups["default"]
    remove(FORUM[0])
    for node in (beta, alpha):
        node.copy_text(CONFIG, render())
        t.assertIn("a service may still need it", node.fail("hotspare apply 2>&1"))

with subtest("a standby follows a primary that finds a user of the volume"):
    remove(JOB)
    deploy(beta)
    alpha.copy_text(CONFIG, render())
    t.assertIn("forum.service uses volume forum", alpha.fail("hotspare apply 2>&1"))
    beta.wait_until_succeeds("grep forum.img /run/hotspare-config/active")
    groups["default"] = complete
    deploy(alpha, beta)
    wait_until_settled(alpha, beta)

with subtest("one of two volumes leaves with its service, and the standby that is first stays in sync"):
    wiki = invocations(alpha, "wiki.service")
    remove(*FORUM)
    deploy(witness, beta)
    time.sleep(6)
    t.assertEqual(sorted(group_status(alpha)["copies"]), ["alpha", "beta"])
    deploy(alpha)
    assert_removed("forum", alpha)
    t.assertEqual(invocations(alpha, "wiki.service"), wiki)

with subtest("its outdated replicas do not return, and cost no failover"):
    groups["default"] += FORUM
    deploy(alpha, beta, witness)
    wait_for("notice", lambda: any("its replicas are outdated" in it for it in notices(alpha)), alpha)
    remove(*FORUM)
    deploy(alpha, beta, witness)
    wait_until_settled(alpha, beta)

with subtest("the last volume leaves with the primary first, and returns with its data"):
    remove(*WIKI)
    deploy(alpha)
    alpha.wait_until_fails("systemctl is-active hotspare-replicate@wiki")
    deploy(beta, witness)
    assert_removed("wiki", alpha)
    groups["default"] += WIKI
    deploy(alpha, beta, witness)
    wait_for("return", lambda: is_writing_to_volume(alpha, "wiki"), alpha, 60)
    wait_until_settled(alpha, beta)
    assert_nothing_lost("wiki", alpha, alpha)

with subtest("push removes it, and the standby can still take over"):
    remove(*WIKI)
    groups["default"].append('probe "http" "http://127.0.0.1/who"')
    push()
    assert_removed("wiki", alpha)
    t.assertEqual(invocations(alpha, "cluster-lease.service", "nginx.service"), untouched)
    alpha.succeed("hotspare switchover default")
    client.wait_until_succeeds("curl -sf -m 1 192.0.2.100/who | grep beta")
    wait_until_settled(beta, alpha)

with subtest("the group gets another volume, and a switchover has its data"):
    groups["default"] += [FORUM[0].replace('"forum"', '"second"').replace("forum.img", "second.img"), FORUM[1]]
    push()
    wait_for("creation", lambda: is_writing_to_volume(beta, "forum"), beta, 60)
    wait_until_settled(beta, alpha)
    beta.succeed("hotspare switchover default")
    wait_for("switchover", lambda: is_writing_to_volume(alpha, "forum"), alpha)
    assert_nothing_lost("forum", alpha, beta)
    wait_until_settled(alpha, beta)
    untouched = invocations(alpha, "cluster-lease.service", "nginx.service")

with subtest("a unit and an address move to a new group, once the standby has the edit too"):
    groups["jobs"] = ['unit "other.service"', SPARE]
    move("default", "jobs", JOB, ADDRESS)
    deploy(alpha, witness)
    wait_for("notice", lambda: any("once beta has that edit" in it for it in notices(alpha)), alpha)
    alpha.succeed("systemctl is-active job")
    deploy(beta)
    wait_for("jobs", lambda: group_status(alpha, "jobs").get("holder"), alpha, 60)
    assert_job_runs_in("jobs", "cluster-jobs")
    assert_address_is_on(primary("jobs"))
    t.assertEqual(invocations(alpha, "cluster-lease.service", "nginx.service"), untouched)

with subtest("they move between running groups on different nodes, with the primary last"):
    if primary("jobs") is alpha:
        alpha.succeed("hotspare switchover jobs")
    wait_until_settled(alpha, beta)
    before = terms()
    move("jobs", "default", JOB, ADDRESS)
    deploy(witness, alpha)
    time.sleep(8)
    alpha.fail("systemctl is-active job")
    deploy(beta)
    assert_job_runs_in("default", "cluster-default")
    assert_address_is_on(alpha)
    t.assertEqual(terms(), before)

with subtest("two groups on one node exchange units"):
    alpha.succeed("hotspare switchover jobs")
    wait_until_settled(alpha, beta)
    before = terms()
    move("default", "jobs", JOB)
    move("jobs", "default", SPARE)
    push()
    assert_job_runs_in("jobs", "cluster-jobs")
    alpha.succeed("systemctl show -P ControlGroup spare | grep /cluster-default.slice/")
    t.assertEqual(terms(), before)
    alpha.succeed("hotspare switchover jobs")
    assert_job_runs_in("jobs", "cluster-jobs")
