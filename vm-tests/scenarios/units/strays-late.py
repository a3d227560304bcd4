# Root is told to end what runs without its role, and is late: the role has come back meanwhile, and nothing of it is touched.
start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("hotspare status")
# As if the lease client had named the group at every moment of a switchover.
LATE = "mkdir -p /run/hotspare/orders/all.strays; while :; do until test -e /run/late; do sleep 0.05; done; printf default > /run/hotspare/orders/all.strays/given; hotspare-gate all --act strays; done"
for node in (alpha, beta):
    node.succeed(f"systemd-run -q --unit=late -p RuntimeDirectory=hotspare-gate -p RuntimeDirectoryPreserve=yes sh -c '{LATE}'")
for turn in range(12):
    old, new = (alpha, beta) if turn % 2 == 0 else (beta, alpha)
    old.wait_until_succeeds(f"(hotspare status -v || true) | grep '{new.name} (ready)'")
    for node in (new, old):
        node.succeed("touch /run/late")
    new.succeed("hotspare switchover")
    new.wait_for_unit("cluster-up.service")
    new.succeed("systemctl is-active nginx")
    old.wait_for_unit("cluster-standby.target")
    for node in (old, new):
        node.succeed("rm /run/late")
for node in (alpha, beta):
    node.fail("journalctl -b -o cat | grep 'because this node is not the primary'")
