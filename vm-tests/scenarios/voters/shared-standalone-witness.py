# Two clusters share a standalone witness, which starts before its disk is mounted. No command of one changes the other, and both fail over.
# lab-packages: openssh-server openssh-client
# lab-spares: gamma delta
# lab-config: outage-budget "5s"
# lab-slow: yes
from packages import logins
from fixtures.shared_witness import share

start_all()
logins(alpha, beta, witness, gamma, delta)
alpha.wait_until_succeeds("hotspare status", 90)
alpha.succeed("hotspare dissolve --yes", timeout=120)
witness.succeed("ln -sf lab-witness /usr/bin/hotspare; rm -r /etc/hotspare; ln -s /mnt/disk /etc/hotspare")
witness.succeed("setsid -f hotspare witness >/run/witness.log 2>&1")
witness.wait_until_succeeds("grep 'check that its disk is mounted' /run/witness.log")
witness.succeed("mkdir /mnt/disk")
share(witness, (alpha, beta), (gamma, delta))
