# Status is not OK while the services start, even if the lease client restarts meanwhile.
# lab-config: unit "slow.service"
for node in (alpha, beta):
    (node.root / "etc/systemd/system/slow.service").write_text("[Service]\nExecStartPre=/bin/sh -c 'until test -e /run/go; do sleep 0.1; done'\nExecStart=sleep infinity\n")
start_all()
alpha.wait_until_succeeds("systemctl show -P ActiveState slow | grep -x activating")
alpha.succeed("systemctl restart hotspare-leased")
witness.succeed("for n in $(seq 20); do sleep 0.3; hotspare status && exit 1; done; true")
alpha.succeed("touch /run/go")
witness.wait_until_succeeds("hotspare status")
