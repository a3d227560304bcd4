# Stock machines that have only what `cargo install --git URL` leaves: the programs bring their units, and a cluster is made and taken away again.
# lab-stock: trixie
# lab-unhealthy: hotspare is removed from both candidates
import shutil

from cluster import PROGRAMS
from packages import built, logins

for node in (alpha, beta, witness):
    (node.root / "root/.cargo/bin").mkdir(parents=True)
    for program in PROGRAMS.split():
        shutil.copy2(built() / program, node.root / "root/.cargo/bin" / program)
start_all()
logins(alpha, beta, witness)
for node in (alpha, beta, witness):
    node.succeed("/root/.cargo/bin/hotspare install", timeout=120)
alpha.succeed("hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service", timeout=180)
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
for monitor in ("hotspare-health", "hotspare-footprint"):
    beta.wait_until_succeeds(f"test /proc/$(systemctl show -P MainPID {monitor})/exe -ef /usr/bin/{monitor}")

with subtest("an upgrade replaces the lease client in place, without waiting for systemd"):
    pid = alpha.get_unit_property("hotspare-leased", "MainPID")
    alpha.succeed("/root/.cargo/bin/hotspare install", f"test /proc/{pid}/exe -ef /usr/bin/hotspare-leased", timeout=120)
    client.succeed("curl -sf --max-time 1 http://vip/who | grep -x alpha")

alpha.crash()
client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")

with subtest("all of it goes again"):
    beta.succeed("sed -i 's/candidates .*/candidates \"alpha\" \"witness\"/' /etc/hotspare/cluster.kdl")  # an edit that is not applied
    beta.succeed("hotspare install --remove", "systemctl daemon-reload; systemctl restart nginx")
    beta.fail("systemctl is-active nginx")
    beta.fail("ls /usr/bin/hotspare* /usr/lib/systemd/system/hotspare*")

with subtest("the service is also disabled on a machine that the configuration no longer names"):
    alpha.start()
    alpha.succeed("systemctl start hotspare-keep; rm -f /etc/hotspare/last-good /var/lib/hotspare-keep/last-good")  # bypasses the admission
    alpha.succeed("systemctl is-enabled nginx", "sed -i 's/\"alpha\"/\"gamma\"/' /etc/hotspare/cluster.kdl; rm /etc/hotspare/node.key")
    alpha.succeed("sed -i 's/^ *candidates .*/&\\n    replica \"ssh.service\"/' /etc/hotspare/cluster.kdl; hotspare check")
    alpha.succeed("systemctl is-enabled ssh", "hotspare install --remove", timeout=120)
    alpha.fail("systemctl is-enabled nginx")
    alpha.fail("systemctl is-enabled ssh")
