# Two clusters share a packaged witness. No command of one changes the other, and both fail over.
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
share(witness, (alpha, beta), (gamma, delta))
