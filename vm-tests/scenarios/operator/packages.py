# Three stock machines, our packages, and the words of the README: a cluster in five commands. It survives a power cut, an upgrade of all nodes and a
# new file on all of them while a client asks, and goes without a trace.
# lab-stock: trixie
import json

from packages import build, install, logins

FILE = "/etc/hotspare/cluster.kdl"
old, new = build("0.1.0"), build("0.1.1")
start_all()
logins(alpha, beta, witness)
for node in (alpha, beta, witness):
    install(node, old)
    node.fail("systemctl is-active hotspare-arbiter hotspare-leased")  # nothing, until there is a configuration


def watch() -> None:
    client.succeed("rm -f /tmp/seen; systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")


def seen() -> dict:
    client.succeed("systemctl stop watcher")
    return json.loads(client.succeed("cat /tmp/seen"))


with subtest("what is in the way is said, and nothing changes"):
    status, said = alpha.execute("hotspare setup alpha beta witness --address 192.0.2.1/24 --unit nginx.service 2>&1", timeout=60)
    assert status == 1 and "no changes were made" in said and "192.0.2.1 is already" in said, said
    status, said = alpha.execute("hotspare setup alpha gamma witness --unit nginx.service 2>&1", timeout=60)
    assert status == 1 and "gamma: ssh failed" in said, said
    said = alpha.succeed("hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service --dry-run 2>&1", timeout=60)
    assert "Witness: witness" in said and "nginx.service will stop on beta and restart once on alpha" in said, said
    for node in (alpha, beta, witness):
        node.fail(f"ls {FILE} /etc/hotspare/node.key")

with subtest("set up: the service that ran on both nodes runs on one, behind its address; a firewall lets the others in"):
    witness.succeed("nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; policy drop; }; add rule inet filter input ct state established,related accept; add rule inet filter input tcp dport 22 accept; add rule inet filter input iif lo accept; add rule inet filter input icmp type echo-request accept'")
    alpha.succeed("hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service", timeout=180)
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "alpha")
    beta.wait_until_fails("pgrep -x nginx")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'votes       alpha, beta, witness (quorum)$'")
    alpha.succeed("hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service", timeout=180)  # once more: nothing to do
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")

with subtest("the shell knows the names of the cluster"):
    offered = "set +eu; source /usr/share/bash-completion/completions/hotspare; COMP_WORDS=(hotspare switchover --to ''); COMP_CWORD=3; _hotspare hotspare '' --to; echo ${COMPREPLY[*]}"
    t.assertEqual(alpha.succeed(offered).strip(), "alpha beta witness")

with subtest("the primary loses its power"):
    watch()
    alpha.crash()
    beta.wait_for_unit("cluster-primary.target")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    t.assertEqual(seen()["turns"][-1], "beta")
    alpha.start()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")

with subtest("a newer package on all nodes, in any order, and nothing moves"):
    watch()
    for node in (beta, witness, alpha):
        install(node, new)
        node.succeed("dpkg-query -W hotspare | grep 0.1.1")
        beta.wait_until_succeeds("(hotspare status -v || true) | grep 'votes       alpha, beta, witness (quorum)$'")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")
    t.assertEqual(seen()["turns"], ["beta"])

def still(node) -> None:
    """Nothing has moved."""
    said = alpha.succeed("hotspare status -v || true; hotspare events | tail -n 20")
    assert f"{node.name} (primary)" in said, node.succeed("journalctl -o short-precise -n 60 -u 'hotspare*' -u 'cluster-*'") + said


with subtest("a changed file is in force everywhere, or nowhere"):
    arbiters = lambda: [node.get_unit_property("hotspare-arbiter.service", "InvocationID") for node in (alpha, beta, witness)]
    before = arbiters()
    alpha.succeed(f"sed -i 's/^group .*/&\\n    hold-down \"5s\"/' {FILE}; hotspare push", timeout=120)
    for node in (beta, witness):
        node.succeed(f"grep hold-down {FILE}")
        node.wait_until_succeeds("grep hold-down /etc/hotspare/last-good")
    t.assertEqual(arbiters(), before, "a restart would cost a vote for as long as systemd takes")
    still(beta)
    alpha.succeed(f"sed -i 's/^cluster .*/cluster \"other\"/' {FILE}")
    status, said = alpha.execute("hotspare push 2>&1", timeout=120)
    assert status == 1 and "no changes were made" in said and "cannot rename the cluster" in said, said
    beta.succeed(f"grep nginx {FILE}")
    alpha.succeed(f"sed -i 's/^cluster .*/cluster \"nginx\"/' {FILE}; hotspare push", timeout=120)

still(beta)

with subtest("a new machine takes the place of one that is gone, under its name"):
    witness.succeed("systemctl stop hotspare-arbiter; rm -r /etc/hotspare /var/lib/hotspare-arbiter/*")
    alpha.succeed("hotspare replace-node witness", timeout=180)
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'votes       alpha, beta, witness (quorum)$'", timeout=120)

still(beta)
backup = alpha.succeed(f"cat {FILE}")

with subtest("the cluster ends: the service runs on one machine as before, and the packages leave nothing"):
    alpha.succeed("hotspare dissolve --yes", timeout=120)
    beta.succeed("curl -sf http://127.0.0.1/who")
    alpha.fail("pgrep -x nginx")
    for node in (alpha, beta, witness):
        node.succeed("DEBIAN_FRONTEND=noninteractive apt-get purge -y -qq hotspare", timeout=120)
        node.fail("ls -d /etc/hotspare /var/lib/hotspare* /usr/bin/hotspare*")
    t.assertEqual(beta.get_unit_property("nginx.service", "ActiveState"), "active")
    alpha.fail("systemctl start nginx; systemctl is-active nginx")
    alpha.succeed("rm /etc/systemd/system.control/nginx.service.d/50-hotspare-removed.conf; systemctl daemon-reload")
    alpha.succeed("systemctl start nginx; curl -sf http://127.0.0.1/who")

with subtest("the same cluster again, from a copy of its file"):
    for node in (alpha, beta, witness):
        install(node, new)
    alpha.succeed("mkdir /etc/hotspare")
    alpha.copy_text(FILE, backup)
    alpha.succeed("hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service", timeout=180)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who")
    beta.succeed(f"grep hold-down {FILE}")

with subtest("apt refuses a downgrade, and with dpkg the node hands over and disables the units"):
    alpha.wait_until_succeeds("hotspare status")
    primary, standby = (alpha, beta) if client.succeed("curl -sf http://vip/who").strip() == "alpha" else (beta, alpha)
    for node in (witness, primary):
        node.copy_from_host(str(next(old.glob("hotspare_*.deb"))), "/root/old.deb")
        t.assertIn("cannot downgrade", node.fail("apt-get install -y --allow-downgrades /root/old.deb 2>&1"))
        node.succeed("dpkg-query -W hotspare | grep 0.1.1")
    primary.succeed("hotspare status", "systemctl enable nginx")
    t.assertIn("as for a removal", primary.succeed("dpkg -i /root/old.deb 2>&1", timeout=120))
    primary.fail("systemctl is-enabled nginx")
    client.wait_until_succeeds(f"curl -sf --max-time 1 http://vip/who | grep -x {standby.name}")
    install(primary, new)
    primary.succeed("systemctl start hotspare.target")
    standby.wait_until_succeeds("hotspare status")
    standby.succeed("hotspare dissolve --yes", timeout=120)

with subtest("the core package is not upgraded without the installed components"):
    both = "hotspare_*.deb ./hotspare-scripts_*.deb"
    install(witness, old, f"{both} --allow-downgrades")
    witness.copy_from_host(str(next(new.glob("hotspare_*.deb"))), "/root/core.deb")
    t.assertIn("hotspare-scripts", witness.fail("apt-get install -y --no-remove /root/core.deb 2>&1"))
    install(witness, new, f"{both} --no-remove")
    t.assertEqual(witness.succeed("dpkg-query -W hotspare hotspare-scripts").split()[1::2], ["0.1.1", "0.1.1"])
