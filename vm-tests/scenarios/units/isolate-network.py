# Isolating a role leaves the network units running that only a device has started, as on NixOS and with hotplugging.
# lab-config: outage-budget "8s"; boot-grace "60s"
SERVICE = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n"
UNITS = {"network-addresses-eth1": "", "hotplug@": "Before=network.target", "unrelated": ""}
for name, ordering in UNITS.items():
    (beta.root / f"etc/systemd/system/{name}.service").write_text(f"[Unit]\n{ordering}\n{SERVICE}")
start_all()
beta.wait_until_succeeds("hotspare status", timeout=90)

beta.succeed("systemctl start network-addresses-eth1 hotplug@eth2 unrelated", "systemctl isolate cluster-primary.target")
beta.wait_until_fails("systemctl is-active unrelated")
for unit in ("network-addresses-eth1", "hotplug@eth2", "hotspare-leased", "hotspare-arbiter", "nginx"):
    beta.require_unit_state(f"{unit}.service")
