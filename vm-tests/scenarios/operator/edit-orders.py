# Every kind of edit takes effect without SSH, in every order of the nodes and across a power cut, while a service writes.
# SEED and EDITS set the sequence, which begins with each kind in each order. KINDS="links move" selects the kinds.
# lab-packages: libnbd-bin fuse3 e2fsprogs rsync
# lab-spares: cloud
# lab-slow: yes
import itertools
import os
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor

from fixtures.convergence import FILES, assert_nothing_lost, group_status, invocations, is_writing_to_volume, wait_for, writer_unit

CONFIG = "/etc/hotspare/cluster.kdl"
NODES = {"alpha": alpha, "beta": beta, "witness": witness, "cloud": cloud}
HOSTS = {"alpha": 1, "beta": 2, "witness": 4, "cloud": 5}
NETWORKS = ("192.0.2", "198.51.100")
ORDERS = ("together", "first", "last", "cut")
rng = random.Random(int(os.environ.get("SEED") or 1))
numbers = itertools.count(1)
keys = dict(re.findall(r'node "(\w+)" key="(\S+)"', (alpha.root / CONFIG[1:]).read_text()))
state = {"voter": "witness", "networks": NETWORKS, "third": "", "directories": [], "size": 32, "volume": 0, "job": "default", "address": "default"}


def render():
    lines = ['cluster "lab"', f"voters alpha beta {state['voter']}"]
    for name, host in HOSTS.items():
        links = " ".join(f'link "{network}.{host}";' for network in state["networks"])
        lines.append(f'node "{name}" key="{keys[name]}" {{ {links} }}')
    binds = "".join(f'bind "/srv/data/{name}" "/var/lib/{name}"\n' for name in ["wiki", *state["directories"]])
    groups = {
        "default": [
            f"candidates alpha beta {state['third']}",
            "unit wiki.service",
            f'volume data port=7410 {{\nbacking "/var/lib/data.img"\ncreate size="96MiB"\nmount "/srv/data" type=ext4\n{binds}}}',
            f'volume raw port=7411 {{\nbacking "/var/lib/raw.img"\ncreate size="{state["size"]}MiB"\nfrontend socket\n}}',
        ],
        "jobs": ["candidates beta alpha witness cloud", "unit other.service"],
    }
    if number := state["volume"]:
        mounts = f'mount "/srv/v{number}" type=ext4\nbind "/srv/v{number}/state" "/var/lib/forum"'
        groups["default"] += ["unit forum.service", f'volume v{number} port={7411 + number} {{\nbacking "/var/lib/v{number}.img"\ncreate size="48MiB"\n{mounts}\n}}']
    groups[state["job"]].append("unit job.service")
    groups[state["address"]].append('address "192.0.2.101/24" interface=eth1')
    for name, parts in groups.items():
        lines += [f"group {name} {{", 'outage-budget "8s"', 'hold-down "1s"', *parts, "}"]
    return "\n".join(lines) + "\n"


def primary(group="default"):
    wait_for("primary", lambda: group_status(alpha, group).get("holder"), alpha, 60)
    return NODES[group_status(alpha, group)["holder"]]


def choose(key, *values):
    state[key] = rng.choice([it for it in values if it != state[key]])


def change_candidate():
    if primary().name == state["third"]:
        alpha.succeed("hotspare switchover default")
        settle()
    choose("third", "", "witness", "cloud")


def add_directory():
    name = f"files{next(numbers)}"
    primary().succeed(f"mkdir /var/lib/{name}; cd /var/lib/{name}; seq 100 | xargs touch; sync .")
    state["directories"].append(name)


CHANGES = {
    "voters": lambda: choose("voter", "witness", "cloud"),
    "links": lambda: choose("networks", NETWORKS, NETWORKS[:1], NETWORKS[1:]),
    "candidate": change_candidate,
    "directory": add_directory,
    "size": lambda: state.update(size=state["size"] + 8),
    "volume": lambda: state.update(volume=0 if state["volume"] else next(numbers)),
    "move": lambda: choose(rng.choice(["job", "address"]), "default", "jobs"),
}


def apply(*nodes):
    for node in nodes:
        node.copy_text(CONFIG, render())
        node.succeed("sync /etc/hotspare/cluster.kdl")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: node.succeed("hotspare apply 2>&1", timeout=200), nodes))


def settle():
    for node in NODES.values():
        node.succeed("hotspare status --wait 2>&1 || { hotspare status -v; exit 1; }", timeout=330)


def holders(command):
    return [name for name, node in NODES.items() if node.execute(command)[0] == 0]


def assert_in_effect():
    node = primary()
    wait_for("writing", lambda: is_writing_to_volume(node, "wiki"), node)
    assert_nothing_lost("wiki", node, *NODES.values())
    t.assertEqual(holders("systemctl is-active job"), [primary(state["job"]).name])
    t.assertEqual(holders("ip -o address | grep 192.0.2.101/"), [primary(state["address"]).name])
    t.assertEqual(holders("systemctl is-active forum"), [node.name] if state["volume"] else [])
    t.assertEqual(set(group_status(node)["copies"]), {"alpha", "beta", state["third"]} - {""})
    t.assertIn(f"voters: alpha, beta, {state['voter']} ", node.succeed("hotspare voters"))
    t.assertGreater(int(node.succeed("hotspare volume status raw --json | jq .bytes")), (state["size"] - 8) << 20)
    for name in state["directories"]:
        t.assertEqual(node.succeed(f"mountpoint -q /var/lib/{name}; ls /var/lib/{name} | wc -l"), "100\n")
    t.assertEqual(holders("systemctl --failed -q | grep ."), [])
    t.assertEqual({each.succeed(f"cat {CONFIG}") for each in NODES.values()}, {render()})


def deploy(kind, order):
    CHANGES[kind]()
    first = primary()
    others = [node for node in NODES.values() if node is not first]
    rng.shuffle(others)
    untouched = ["cluster-lease.service"] + ["wiki.service"] * (kind != "directory")
    before = invocations(first, *untouched)
    victim = None
    if order == "cut":
        victim = rng.choice([first, *others])
        apply(first, *others)
        time.sleep(rng.uniform(0, 4))
        log.info(f"{victim.name} loses power")
        victim.crash()
        victim.start()
        for node in NODES.values():  # a container gets new MAC addresses
            node.succeed("ip neigh flush all")
    else:
        stages = {"together": [(first, *others)], "first": [(first,), others], "last": [others, (first,)]}
        for number, nodes in enumerate(stages[order]):
            time.sleep(4 * number)
            apply(*nodes)
    settle()
    assert_in_effect()
    if victim is not first:
        t.assertEqual(invocations(first, *untouched), before)


units = {f"etc/systemd/system/{name}.service": writer_unit(name) for name in ("wiki", "forum")}
units |= {f"etc/systemd/system/{name}.service": "[Service]\nExecStart=sleep infinity\n" for name in ("job", "other")}
for node in NODES.values():
    for path, text in (FILES | units).items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
keys["cloud"] = cloud.succeed("hotspare keygen 2>/dev/null").strip()
cloud.copy_text(CONFIG, render())
for node in (alpha, beta, witness):
    (node.root / CONFIG[1:]).write_text(render())
    node.start()
for node in (witness, cloud):
    node.succeed("systemctl disable hotspare-arbiter; systemctl enable --now hotspare.target")
wait_for("start", lambda: is_writing_to_volume(alpha, "wiki"), alpha, 120)
settle()
assert_in_effect()

kinds = os.environ.get("KINDS", " ".join(CHANGES)).split()
edits = list(itertools.product(kinds, ORDERS))
rng.shuffle(edits)
quick = [it for it in kinds if it != "voters"] or kinds  # a new voter needs more than a minute
more = iter(lambda: (rng.choice(quick), rng.choice(ORDERS)), None)
for number, (kind, order) in enumerate(itertools.islice(itertools.chain(edits, more), int(os.environ.get("EDITS") or 50)), 1):
    with subtest(f"{number}: {kind}, {order}"):
        deploy(kind, order)
