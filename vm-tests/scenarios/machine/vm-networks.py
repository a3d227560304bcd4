# Whoever manages the network of the machine that leads takes its interface over, is restarted, reloaded and stopped, and takes the link down and up:
# NetworkManager, and the scripts of NixOS. Each of them removes what it does not know: the role's addresses are back, nothing moves, and clients go on.
# (systemd-networkd does the same in manners.)
# lab-machines: alpha
from machine_leads import SLOW, machine_leads, turns

CONNECTION = """[connection]
id=eth1
type=ethernet
interface-name=eth1
[ipv4]
method=manual
address1=192.0.2.1/24
[ipv6]
method=manual
address1=2001:db8:1::1/64
"""
# What nixpkgs makes of networking.interfaces.eth1 where neither of the others is in use.
SCRIPTED = """[Unit]
Description=Address configuration of eth1
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link set dev eth1 up
ExecStart=ip addr replace 192.0.2.1/24 dev eth1
ExecStart=ip addr replace 2001:db8:1::1/64 dev eth1
ExecStop=ip addr del 192.0.2.1/24 dev eth1
ExecStop=ip addr del 2001:db8:1::1/64 dev eth1
"""
machine_leads(alpha, beta, witness, client)
alpha.copy_text("/etc/NetworkManager/system-connections/eth1.nmconnection", CONNECTION)
alpha.copy_text("/etc/systemd/system/network-addresses-eth1.service", SCRIPTED)
alpha.succeed("chmod 600 /etc/NetworkManager/system-connections/*; systemctl unmask NetworkManager; systemctl daemon-reload")


def does(command: str) -> None:
    alpha.succeed(command)
    for address in ("192.0.2.100", "2001:db8:1::100"):
        alpha.wait_until_succeeds(f"ip -o addr show dev eth1 to {address} | grep .", timeout=SLOW)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x alpha", timeout=SLOW)
    assert "primary     alpha (epoch 1" in beta.succeed("hotspare status -v || true")


with subtest("NetworkManager"):
    alpha.succeed("systemctl stop systemd-networkd.socket systemd-networkd")
    does("systemctl start NetworkManager && nmcli --wait 30 connection up eth1")
    does("systemctl restart NetworkManager")
    does("nmcli connection reload && nmcli device reapply eth1")
    does("nmcli connection down eth1 && nmcli --wait 30 connection up eth1")
    does("systemctl stop NetworkManager")

with subtest("the scripts of NixOS"):
    for verb in ("start", "restart", "restart"):
        does(f"systemctl {verb} network-addresses-eth1")
    does("ip addr flush dev eth1; systemctl restart network-addresses-eth1")

with subtest("clients had answers from one node"):
    t.assertEqual(turns(client, alpha), ["alpha"])
