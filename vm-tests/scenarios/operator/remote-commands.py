# Cluster-wide commands work with sudo-rs, reach only the right machine, time out, keep the firewall loadable and do not revive a removed volume.
# lab-packages: openssh-server openssh-client sudo-rs
# lab-slow: yes
import shutil

from fixtures.administrator import FILE, edit
from packages import logins

RULES = 'table inet filter\ndelete table inet filter\ninclude "input.nft"\n'
INPUT = """table inet filter {
    chain input {
        type filter hook input priority filter; policy drop;
        iif "eth1" tcp dport 80 accept
        ct state established,related accept
        meta l4proto { icmp, ipv6-icmp } accept
        tcp dport 22 accept
    }
}
"""
TEMPORARY = "add table inet bans; add chain inet bans c { type filter hook input priority -1; }; add rule inet bans c ip saddr 192.0.2.77 drop"
CONTROL = "busctl --timeout=90 call org.hotspare.Control1 /org/hotspare/Control1 org.hotspare.Control1"
HOTSPARE = "SUDO_ASKPASS=/root/askpass hotspare"
nodes = (alpha, beta, witness)


def refused(arguments, message):
    t.assertIn(message, alpha.fail(f"{HOTSPARE} {arguments}", timeout=120))


def route_beta(setting):
    alpha.copy_text("/root/.ssh/config", f"StrictHostKeyChecking accept-new\nHost beta\n{setting}\n")


def assert_firewall_loads():
    beta.succeed("nft flush ruleset; systemctl restart nftables", "nft list chain inet filter input | grep 7400")


for node in nodes:
    shutil.rmtree(node.root / "etc/hotspare")
    for link in (node.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*"):
        link.unlink()
    node.start()
logins(*nodes)
beta.succeed("useradd -m admin; echo admin:secret | chpasswd; cp -r /root/.ssh /home/admin; chown -R admin /home/admin")
beta.copy_text("/etc/sudoers", 'Defaults secure_path="/usr/sbin:/usr/bin"\nadmin ALL=(root) /usr/bin/hotspare node\n')
beta.succeed("ln -s /usr/bin/sudo-rs /usr/local/bin/sudo; chmod 440 /etc/sudoers")
alpha.succeed(r"printf '#!/bin/sh\necho secret\n' > /root/askpass; chmod +x /root/askpass")
route_beta("User admin")
beta.copy_text("/etc/nftables.conf", RULES)
beta.copy_text("/etc/input.nft", INPUT)
beta.succeed("systemctl enable nftables; systemctl restart nftables", f"nft '{TEMPORARY}'")

with subtest("setup through sudo-rs saves no rule for a temporary chain"):
    alpha.succeed(f"{HOTSPARE} setup alpha beta witness --witness witness --address 192.0.2.100/24 --unit nginx.service", timeout=180)
    beta.succeed("nft list chain inet bans c | grep 192.0.2.77")
    assert_firewall_loads()
    edit(alpha, 'outage-budget "8s"')
    t.assertIn("To undo this, run on alpha: hotspare config rollback 1", alpha.succeed(f"{HOTSPARE} push", timeout=120))
    route_beta("")

with subtest("a saved rule for a chain that the file does not create is removed"):
    beta.succeed(f"nft '{TEMPORARY}'", """echo 'insert rule inet bans c udp dport 7400-7402 accept comment "hotspare"' >> /etc/nftables.conf""")
    beta.succeed("systemctl restart hotspare-reconcile")
    assert_firewall_loads()

with subtest("every D-Bus method works with bounded capabilities"):
    alpha.wait_until_succeeds("hotspare status")
    witness.succeed(f"{CONTROL} Switchover ss default beta")
    beta.wait_until_succeeds("hotspare status")
    beta.succeed(*(f"{CONTROL} {method}" for method in ("Pause", "Resume", "Out", "Back")))
    beta.succeed("grep 'CapBnd:.0*2$' /proc/$(systemctl show -P MainPID hotspare-control)/status")

with subtest("another machine refuses a request"):
    route_beta("HostName witness")
    for command in ("push", "replace-node beta", "dissolve --yes"):
        refused(command, "leads to another machine, witness")
    route_beta("")
    beta.succeed("cp -a /etc/hotspare/node.key /root; hotspare keygen --force")
    refused("push", "hotspare replace-node beta")
    beta.succeed("cp -a /root/node.key /etc/hotspare")

with subtest("a hung login times out, while the lock on another node stays held"):
    beta.succeed(r"printf '#!/bin/sh\nexec sleep infinity\n' > /usr/local/bin/hotspare; chmod +x /usr/local/bin/hotspare")
    t.assertIn("beta (timed out", alpha.succeed("setsid -w hotspare push --dry-run", timeout=90))
    beta.succeed("rm /usr/local/bin/hotspare")

with subtest("the control service has exited, and starts again"):
    beta.require_unit_state("hotspare-control.service", "inactive")
    beta.succeed(f"{CONTROL} Resume")

with subtest("a key can be rotated and a reinstalled node replaced"):
    alpha.succeed("hotspare rotate-key beta", timeout=180)
    beta.succeed("hotspare keygen --force")
    alpha.succeed("hotspare replace-node beta", timeout=120)

with subtest("a mount over hotspare's state is refused"):
    alpha.succeed(f"cp {FILE} /root/plain")
    edit(alpha, 'volume "data" { backing "/dev/data"; mount "/var/lib" type="ext4"; }')
    for command in ("check", "apply", "push --force"):
        refused(command, "cannot mount on /var/lib")
    alpha.succeed(f"cp /root/plain {FILE}")

with subtest("no command brings back a removed volume"):
    edit(alpha, 'volume "data" { backing "/var/lib/data.img"; frontend "socket"; }')
    t.assertIn("volume data has no replica here", alpha.fail("hotspare push 2>&1", timeout=120))
    alpha.succeed(f"cp {FILE} /root/with-volume")
    t.assertIn("no changes were made", alpha.succeed("echo n | script -qc 'hotspare volume repair data 2>&1 | cat' /dev/null"))
    refused("config rollback", "hotspare volume remove data")
    alpha.succeed(f"cp /root/plain {FILE}")
    edit(alpha, 'removed-data "1f"')
    alpha.succeed(f"hotspare push; cp /root/with-volume {FILE}", timeout=120)
    for command in ("config rollback", "apply", "apply --dry-run", "push", "push --force"):
        refused(command, "hotspare volume add data")

with subtest("dissolve ignores an invalid file and restores the firewall's file"):
    alpha.succeed(f"echo 'nonsense {{' >> {FILE}; hotspare dissolve --yes", timeout=120)
    t.assertEqual(beta.succeed("cat /etc/nftables.conf"), RULES)
