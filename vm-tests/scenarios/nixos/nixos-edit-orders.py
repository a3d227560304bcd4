# One deployment makes every kind of edit, in every order of the nodes and across a power cut, while a service writes.
# SEED, EDITS and KINDS select the sequence, as for edit-orders.
# lab-packages: libnbd-bin fuse3 e2fsprogs procps rsync
# lab-spares: cloud
# lab-slow: yes
from fixtures.convergence import is_writing_to_volume, wait_for
from fixtures.edit_orders import HOSTS, EditOrders
from fixtures.nixos_edits import FEATURES, Site

NODES = {"alpha": alpha, "beta": beta, "witness": witness, "cloud": cloud}
site = Site(testbed, alpha, beta, witness, client)
site.keys |= testbed.generate_keys(names=("cloud",))


def strings(*items):
    return "[ " + " ".join(f'"{it}"' for it in items if it) + " ]"


def render():
    state = orders.state
    groups = "services.hotspare.groups"
    runs = {"nginx": "default", "wiki": "default", "worker": "jobs", "job": state["job"]}
    lines = [
        f"services.hotspare.voters = {strings('alpha', 'beta', state['voter'])};",
        f"""{groups}.default = {{
          candidates = lib.mkForce {strings("alpha", "beta", state["third"])};
          outageBudget = lib.mkForce "8s"; holdDown = "1s";
          modules = [ "wiki" ]; stateVolume = "data";
          state.wiki = {strings(*(f"/var/lib/{name}" for name in state["directories"]))};
          volumes.data = {{ size = "96MiB"; port = 7410; }};
          volumes.raw = {{ size = "{state["size"]}MiB"; port = 7411; }};
        }};""",
        f'{groups}.jobs = {{ candidates = [ "beta" "alpha" "witness" "cloud" ]; outageBudget = "8s"; holdDown = "1s"; services = [ "worker.service" ]; }};',
        f'{groups}.{state["job"]}.services = [ "job.service" ];',
        f'{groups}.{state["address"]}.addresses = [ {{ address = "192.0.2.101/24"; interface = "eth1"; }} ];',
    ]
    for name, host in HOSTS.items():
        links = strings(*(f"{network}.{host}" for network in state["networks"]))
        lines.append(f'services.hotspare.nodes.{name} = {{ key = "{site.keys[name]}"; links = lib.mkForce {links}; }};')
    # NixOS refuses to start a service on a new volume while a former one has its directory.
    if number := state["volume"]:
        runs["forum"] = "default"
        lines += [
            f'systemd.services = lib.mkIf config.services.forum.enable {{ forum.serviceConfig.StateDirectory = lib.mkForce "forum{number}"; }};',
            f"""{groups}.default = {{
              services = [ "forum.service" ];
              volumes.v{number} = {{ size = "48MiB"; port = {7411 + number}; mount.path = "/srv/v{number}"; binds."/var/lib/forum{number}" = "/srv/v{number}/state"; }};
            }};""",
        ]
    lines += [f"services.{name}.enable = lib.mkForce config.{groups}.{group}.isCandidate;" for name, group in runs.items()]
    text = "imports = [ " + " ".join(f"{{ {line} }}" for line in lines) + " ];"
    FEATURES[text] = text
    return frozenset({text})


def apply(*nodes):
    # NixOS refuses to start a service without the data of its former volume, until this record has been removed.
    for node in nodes:
        node.succeed(f"find /var/lib/hotspare-gate -name ':var:lib:forum*' ! -name '*forum{orders.state['volume']}' -delete" if orders.state["volume"] else "true")
    site.switch(render(), *nodes)


orders = EditOrders(NODES, apply)
site.install(render(), *NODES.values())
for node in NODES.values():
    node.start()
wait_for("start", lambda: is_writing_to_volume(alpha, "wiki"), alpha, 150)
orders.settle()
orders.assert_in_effect()

for number, (kind, order) in enumerate(orders.edits(), 1):
    with subtest(f"{number}: {kind}, {order}"):
        orders.deploy(kind, order)
