# Switchovers do not use up a member's start limit, and a member that has reached it does not keep the group down.
# lab-config: unit "app.target"; standby-unit "keeper.service"; outage-budget "6s"; boot-grace "2s"
from fixtures.hiccups import protected

# The database exits with an error on every stop, as many Java programs do.
UNITS = {
    "app.target": "[Unit]\nWants=app.service db.target\n",
    "app.service": "[Unit]\nRequires=db.target\nAfter=db.target\n[Service]\nExecStart=sleep infinity\n",
    "keeper.service": "[Unit]\nStartLimitIntervalSec=1h\nStartLimitBurst=2\n[Service]\nExecStart=sleep infinity\n",
    "db.target": "[Unit]\nRequires=db.service\nAfter=db.service\n",
    "db.service": "[Unit]\nPartOf=db.target\nStartLimitIntervalSec=1h\nStartLimitBurst=2\n"
    "[Service]\nExecStart=bash -c 'trap \"exit 143\" TERM; sleep infinity & wait'\nRestart=always\n",
}
RUNS = "systemctl is-active app.service && systemctl is-active db.service"
for node in (alpha, beta):
    for name, text in UNITS.items():
        (node.root / "etc/systemd/system" / name).write_text(text)
start_all()

with subtest("each node starts the group more often than the limit allows"):
    for _ in range(6):
        primary, standby = protected(alpha, beta)
        primary.succeed("hotspare switchover")
        standby.succeed(RUNS)
        primary.fail("systemctl is-active db.service")

with subtest("without a standby, the group returns after crashes have used up the limit"):
    primary, standby = protected(alpha, beta)
    standby.succeed("hotspare out")
    for _ in range(3):
        pid = primary.wait_until_succeeds("systemctl show -P MainPID db.service | grep -vx 0").strip()
        primary.succeed(f"kill -KILL {pid}")
        primary.wait_until_fails(f"systemctl show -P MainPID db.service | grep -x {pid}")
    primary.wait_until_succeeds("journalctl -u db.service | grep 'repeated too quickly'")
    primary.wait_until_succeeds(RUNS, timeout=60)
    standby.succeed("hotspare back")
    protected(alpha, beta)
