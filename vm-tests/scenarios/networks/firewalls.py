# setup, push and dissolve work with firewalld zones, ufw and iptables, with any login shell, and name a changed host key.
# lab-packages: openssh-server openssh-client firewalld ufw iptables fish tcsh
# lab-slow: yes
import shutil

from packages import logins

FILE = "/etc/hotspare/cluster.kdl"
VOLUME = 'volume "data" { backing "/var/lib/data.img"; frontend "socket"; }'
nodes = (alpha, beta, witness)

for node in machines:
    (node.root / "etc/systemd/system/multi-user.target.wants/firewalld.service").unlink()
for node in nodes:
    shutil.rmtree(node.root / "etc/hotspare")
    for link in (node.root / "etc/systemd/system/multi-user.target.wants").glob("hotspare*"):
        link.unlink()
    node.start()
logins(*nodes)
alpha.succeed("iptables -A INPUT ! -i lo -p udp -j DROP", "ip6tables -A INPUT ! -i lo -p udp -j DROP")
beta.succeed("chsh -s /usr/bin/fish", "ufw limit ssh", "ufw --force enable")
witness.succeed("chsh -s /usr/bin/tcsh", "systemctl start firewalld", "firewall-cmd --zone=internal --change-interface=eth1 --change-interface=eth2")

with subtest("setup opens each firewall in its own way"):
    output = alpha.succeed("hotspare setup alpha beta witness --witness witness --address 192.0.2.100/24 --unit nginx.service", timeout=240)
    t.assertIn("netfilter-persistent save", output)
    witness.succeed("firewall-cmd --permanent --zone=internal --query-port=7400-7402/udp")
    alpha.wait_until_succeeds("hotspare status")
    t.assertIn("ok    firewall: test packets arrive", alpha.execute("hotspare doctor")[1])

with subtest("push finds the closed port of a new volume"):
    alpha.succeed(f"cp {FILE} /root/before; sed -i '0,/candidates.*/s##&\\n{VOLUME}#' {FILE}")
    t.assertIn("beta: the cluster ports will be opened in ufw", alpha.succeed("hotspare push --dry-run", timeout=120))
    t.assertIn("alpha cannot reach TCP port 7403 of beta", alpha.fail("hotspare doctor", timeout=120))
    alpha.succeed(f"cp /root/before {FILE}")

with subtest("a user without sudo is told that root is needed"):
    status, output = alpha.execute("runuser -u nobody -- hotspare push --dry-run")
    t.assertEqual(status, 77, output)

with subtest("apply activates a file that the daemons cannot see"):
    beta.succeed(f"mv {FILE} /home/cluster.kdl; echo '// moved' >> /home/cluster.kdl; ln -s /home/cluster.kdl {FILE}")
    beta.succeed("hotspare apply; cmp /home/cluster.kdl /run/hotspare-config/active", timeout=120)
    beta.succeed(f"rm {FILE}; sed '$d' /home/cluster.kdl > {FILE}; hotspare apply")

with subtest("a changed host key is named"):
    witness.succeed("cp -a /etc/ssh /root/ssh; rm /etc/ssh/ssh_host_*; ssh-keygen -A; systemctl restart ssh")
    t.assertIn("ssh-keygen -f", alpha.fail("hotspare replace-node witness"))
    witness.succeed("cp -a /root/ssh/. /etc/ssh; systemctl restart ssh")

with subtest("dissolve closes the ports again"):
    alpha.succeed("hotspare dissolve --yes", timeout=180)
    alpha.fail("iptables -S | grep hotspare")
    beta.fail("ufw status | grep 7400")
    witness.fail("firewall-cmd --permanent --zone=internal --query-port=7400-7402/udp")
