# A freeze that is shorter than a third of the lease restarts no service, even if it outlasts the daemons' watchdogs.
# lab-config: outage-budget "60s"
# lab-slow: yes
from fixtures.hiccups import protected, stall, undisturbed

start_all()
primary, standby = protected(alpha, beta)
with undisturbed(primary, standby, "nginx cluster-address-1"):
    # systemd wakes first, as it may after a freeze of the whole machine.
    primary.succeed("systemctl kill -s STOP cluster-lease cluster-address-1")
    stall(primary, 15)
    primary.succeed("systemctl daemon-reload; systemctl kill -s CONT cluster-lease cluster-address-1")
