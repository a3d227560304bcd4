# Isolating a role leaves our daemons running, and the addresses of each kind of network configuration in place.
# lab-config: outage-budget "8s"; boot-grace "60s"
# lab-packages: ifupdown network-manager
# lab-slow: yes
ONESHOT = "[Service]\nType=oneshot\nRemainAfterExit=yes\n"
SCRIPTED = "10.1.0.1/24 dev scripted"
FILES = {
    "systemd/system/network-addresses-scripted.service": f"{ONESHOT}ExecStart=ip address add {SCRIPTED}\nExecStop=ip address del {SCRIPTED}\n",
    "systemd/system/unrelated.service": f"{ONESHOT}ExecStart=true\n",
    "network/interfaces": "allow-hotplug hotplug\niface hotplug inet static\n address 10.2.0.1/24\n",
    "systemd/network/10-test.network": "[Match]\nName=networkd\n[Network]\nAddress=10.3.0.1/24\nConfigureWithoutCarrier=yes\n",
    "NetworkManager/conf.d/test.conf": "[keyfile]\nunmanaged-devices=except:interface-name:manager\n",
}
STATE = """ip -4 -o address | grep -o ' 10[.][^ ]*'
systemctl show -p Id,MainPID NetworkManager systemd-networkd dbus hotspare-{arbiter,footprint,health,heartbeat,leased}"""
for name, text in FILES.items():
    (beta.root / "etc" / name).write_text(text)
start_all()
beta.wait_until_succeeds("hotspare status", timeout=90)

# As with a device or D-Bus activation, no target pulls these units in.
beta.succeed(
    "ip link add scripted up type veth peer hotplug; ip link add networkd up type veth peer manager",
    "systemctl disable NetworkManager systemd-networkd",
    "systemctl start network-addresses-scripted systemd-networkd unrelated",
    "nmcli connection add type ethernet ifname manager con-name test ip4 10.4.0.1/24; nmcli connection up test",
    # A container has no device units.
    "sed /sys-subsystem/d /usr/lib/systemd/system/ifup@.service > /etc/systemd/system/ifup@.service",
    "systemctl daemon-reload; systemctl start ifup@hotplug",
)
beta.wait_until_succeeds("test $(ip -4 -o address | grep -c ' 10[.]') = 4")
before = beta.succeed(STATE)

for role, primary in (("primary", beta), ("standby", alpha)):
    beta.succeed(f"systemctl isolate cluster-{role}.target")
    primary.wait_until_succeeds("systemctl is-active cluster-up && hotspare status", timeout=60)
    beta.fail("systemctl is-active unrelated")
    t.assertEqual(beta.succeed(STATE), before)
