# With the default budget, stalls, a reboot of the switch, a snapshot and our own commands restart no service, break no
# connection and drop no replica.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; unit "sink.service"; probe "http" "http://127.0.0.1/who"
# lab-slow: yes
import time
from contextlib import contextmanager

from fixtures.hiccups import blackout, protected, stall, undisturbed
from volumes import make_copies, nothing_is_lost, wait_writes

ENGINE = "hotspare-replicate@data"

for node in (alpha, beta):
    (node.root / "etc/systemd/system/sink.service").write_text("[Service]\nExecStart=nc -lk 7000\nStandardOutput=append:/run/received\n")
make_copies(alpha, beta)
start_all()
t.assertIs(protected(alpha, beta)[0], alpha)
client.succeed("touch /run/lines; systemd-run -q bash -c 'tail -f /run/lines > /dev/tcp/192.0.2.100/7000'")


@contextmanager
def harmless(name, units=""):
    with subtest(name), undisturbed(alpha, beta, f"nginx writer sink hotspare-volume@data {units}"):
        wait_writes(alpha)
        yield
        wait_writes(alpha)
        client.succeed(f"echo '{name}' >> /run/lines")
        alpha.wait_until_succeeds(f"grep -x '{name}' /run/received", timeout=30)
    t.assertEqual(alpha.succeed("systemctl list-units --failed --no-legend cluster-lease 'cluster-probe*'"), "")


with harmless("stalls of 1 s in every phase of the renewal cycle"):
    for _ in range(8):
        stall(alpha, 1)
        time.sleep(0.9)

with harmless("a short blackout"), blackout(witness, beta, alpha):
    time.sleep(3)

with harmless("the standby returns last"), blackout(alpha, witness, beta, apart=3, drops_carrier=True):
    time.sleep(10)

with harmless("a freeze of a paused primary"):
    alpha.succeed("hotspare pause")
    stall(alpha, 30)
    wait_writes(alpha)
    alpha.wait_until_succeeds("hotspare resume", timeout=20)

with harmless("a new group", ENGINE):
    reloads = "journalctl -b -o cat _PID=1 | grep -c '^Reloading finished'"
    before = int(alpha.succeed(reloads))
    for node in (witness, beta, alpha):
        node.copy_text("/etc/systemd/system/idle.service", "[Service]\nExecStart=sleep infinity\n")
        node.succeed("""echo 'group "idle" { candidates "alpha" "beta"; unit "idle.service"; }' >> /etc/hotspare/cluster.kdl; hotspare apply""")
    protected(alpha, beta)
    alpha.succeed("systemctl start hotspare-reconcile")
    t.assertEqual(int(alpha.succeed(reloads)), before + 1)

with subtest("a slow restart of the engine only delays I/O"):
    writer = alpha.get_unit_property("writer.service", "MainPID")
    alpha.succeed(f"printf '[Service]\\nExecStartPre=sleep 15' | systemctl edit --runtime --stdin {ENGINE}; systemctl restart {ENGINE}")
    wait_writes(alpha)
    t.assertEqual(alpha.get_unit_property("writer.service", "MainPID"), writer)
    protected(alpha, beta)

with harmless("the switch reboots, and the primary returns last"):
    with blackout(witness, beta, alpha, apart=4, drops_carrier=True):
        time.sleep(120)

with subtest("the standby has every write"):
    written = wait_writes(alpha)
    alpha.crash()
    beta.wait_for_unit("cluster-up.service")
    nothing_is_lost(beta, written)
