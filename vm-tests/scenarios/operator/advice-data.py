# The commands that status prints lead back to OK after the only in-sync replica was replaced by a copy, or lost.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-config: outage-budget "6s"; volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; hold-down "2s"
# lab-slow: yes
from fixtures.advice import follow, wait_for_action
from nspawn import Nspawn
from packages import logins
from volumes import make_copies, wait_equal, wait_writes


def outdate(standby: Nspawn, primary: Nspawn) -> None:
    standby.succeed("systemctl stop hotspare-replicate@data")
    primary.wait_until_succeeds(f"hotspare status --json | jq -e '.groups[0].copies == [\"{primary.name}\"]'")
    wait_writes(primary)


make_copies(alpha, beta)
start_all()
logins(alpha, beta, witness)
alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("the only in-sync replica is on a node that returns"):
    outdate(beta, alpha)
    alpha.crash()
    beta.succeed("systemctl start hotspare-replicate@data")
    wait_for_action(beta, "bring alpha back with its disk")
    alpha.start()
    beta.succeed("ip neigh flush all")  # a container gets new hardware addresses at each start
    alpha.wait_until_succeeds("hotspare status", timeout=120)

with subtest("the only in-sync replica is on a dead node"):
    outdate(beta, alpha)
    alpha.crash()
    beta.succeed("systemctl start hotspare-replicate@data")
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].holder == null'")
    # While beta lacks quorum, an action with the same condition only refers to `hotspare status`.
    follow(beta, "if that data is gone for good: on beta, run `hotspare force")
    wait_writes(beta)
    alpha.start()
    alpha.wait_for_unit("ssh.service")
    beta.succeed("ip neigh flush all")
    wait_equal(beta, alpha)
    follow(alpha, "hotspare volume saved data")  # alpha has kept the writes that beta never received
    alpha.succeed("hotspare volume saved data --discard")
    beta.wait_until_succeeds("hotspare status", timeout=90)

with subtest("the only in-sync backing is replaced by a copy"):
    outdate(alpha, beta)
    beta.succeed("systemctl stop cluster-primary.target")
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].holder == null'")  # the writer stops after the target
    beta.succeed("systemctl stop hotspare-replicate@data")
    beta.succeed("cp /var/lib/data.img /var/lib/copy.img; cp /var/lib/copy.img /var/lib/data.img")
    for node in (alpha, beta):
        node.succeed("systemctl start hotspare-replicate@data cluster-standby.target")
    # A slow step of `apply` leaves time for a bid between the reloads of the daemons.
    beta.succeed("printf '[Service]\\nExecStartPre=sleep 3\\n' | systemctl edit --stdin hotspare-heartbeat")
    follow(beta, "was replaced by a copy")
    wait_writes(beta)
    beta.wait_until_succeeds("hotspare status", timeout=90)
    wait_equal(beta, alpha)
