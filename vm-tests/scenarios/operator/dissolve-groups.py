# `dissolve` moves no group although two nodes are primaries, and its undo restores the members of a target.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-slow: yes
from packages import logins

FILE = "etc/hotspare/cluster.kdl"
SERVICE = "[Service]\nExecStart=sh -c 'touch /run/ran-%N; exec sleep infinity'\n"
UNITS = {"one.service": SERVICE + "[Install]\nWantedBy=app.target\n", "two.service": SERVICE, "app.target": "[Install]\nWantedBy=multi-user.target\n"}
GROUPS = """group "one" { candidates "alpha" "beta"; unit "app.target"; outage-budget "12s"; boot-grace "60s"; }
group "two" { candidates "beta" "alpha"; unit "two.service"; outage-budget "12s"; boot-grace "60s"; }
"""
for node in (alpha, beta, witness):
    (node.root / FILE).write_text((node.root / FILE).read_text().partition('group "')[0] + GROUPS)
for node in (alpha, beta):
    units = node.root / "etc/systemd/system"
    for name, text in UNITS.items():
        (units / name).write_text(text)
    for target, name in (("app.target", "one.service"), ("multi-user.target", "app.target")):
        (units / f"{target}.wants").mkdir(exist_ok=True)
        (units / f"{target}.wants" / name).symlink_to(f"../{name}")
start_all()
logins(alpha, beta, witness)
alpha.wait_until_succeeds("hotspare status", timeout=120)

with subtest("each service stays on its node"):
    undo = alpha.succeed("hotspare dissolve --yes", timeout=180).split("run on every node:\n")[1].splitlines()[0]
    alpha.succeed("systemctl is-active one; test ! -e /run/ran-two")
    beta.succeed("systemctl is-active two; test ! -e /run/ran-one")

with subtest("the former standby can run the whole target again"):
    for node in (alpha, beta, witness):
        node.succeed(undo)
    alpha.wait_until_succeeds("hotspare status", timeout=120)
    beta.succeed("hotspare switchover one --to beta")
    beta.wait_for_file("/run/ran-one")
