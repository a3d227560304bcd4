# Every kind of edit takes effect without SSH, in every order of the nodes and across a power cut, while a service writes.
# SEED and EDITS set the sequence, which begins with each kind in each order. KINDS="links move" selects the kinds.
# lab-packages: libnbd-bin fuse3 e2fsprogs rsync
# lab-spares: cloud
# lab-slow: yes
import re
from concurrent.futures import ThreadPoolExecutor

from fixtures.convergence import FILES, is_writing_to_volume, wait_for, writer_unit
from fixtures.edit_orders import HOSTS, EditOrders

CONFIG = "/etc/hotspare/cluster.kdl"
NODES = {"alpha": alpha, "beta": beta, "witness": witness, "cloud": cloud}
keys = dict(re.findall(r'node "(\w+)" key="(\S+)"', (alpha.root / CONFIG[1:]).read_text()))


def render():
    state = orders.state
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


def apply(*nodes):
    for node in nodes:
        node.copy_text(CONFIG, render())
        node.succeed("sync /etc/hotspare/cluster.kdl")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: node.succeed("hotspare apply 2>&1", timeout=200), nodes))


orders = EditOrders(NODES, apply)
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
orders.settle()
orders.assert_in_effect()

for number, (kind, order) in enumerate(orders.edits(), 1):
    with subtest(f"{number}: {kind}, {order}"):
        orders.deploy(kind, order)
        t.assertEqual({node.succeed(f"cat {CONFIG}") for node in NODES.values()}, {render()})
