# A daemon that `su` starts in a login session is outside the gate. `setup` refuses it, and status reports a later one.
# lab-packages: openssh-server libpam-systemd dbus
# lab-slow: yes
from data_site import DataSite, refuse, run

SETUP = "hotspare setup alpha beta witness --witness witness --outage-budget 6s --unit legacy.service --yes"
UNIT = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh /root/start.sh\nExecStop=-pkill -u ann -x sleep\n"
IN_SESSION = "su - ann -c 'nohup sleep infinity >/dev/null 2>&1 &'\n"
IN_UNIT = "setpriv --reuid=ann setsid -f sleep infinity\n"


def install(script):
    for node in (alpha, beta):
        node.copy_text("/root/start.sh", script)
    alpha.succeed("systemctl restart legacy")


DataSite(alpha, beta, witness)
witness.succeed("rm /etc/hotspare/cluster.kdl")
for node in (alpha, beta):
    node.copy_text("/etc/systemd/system/legacy.service", UNIT)
    node.succeed("useradd -m ann; systemctl stop app")

with subtest("setup refuses the session, and accepts the proposed fix"):
    install(IN_SESSION)
    refuse(alpha, SETUP, "legacy.service runs session-c", "use User= or setpriv")
    install(IN_UNIT)
    run(alpha, SETUP)
    witness.wait_until_succeeds("hotspare status")

with subtest("a later session degrades the group"):
    install(IN_SESSION)
    witness.wait_until_succeeds("(hotspare status || true) | grep 'legacy.service runs session-c'", timeout=90)
    install(IN_UNIT)
