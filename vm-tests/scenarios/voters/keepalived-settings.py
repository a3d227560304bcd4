# Adoption carries over keepalived's instances, checks, routes and notify scripts, names the rest, and leaves no keepalived behind.
# lab-packages: openssh-server haproxy
# lab-slow: yes
from fixtures import keepalived_pair
from fixtures.keepalived_pair import FILE

TEXT = """$LINK=eth1
global_defs {
    startup_script /usr/bin/true
}
vrrp_script slow {
    script "/bin/sh -c 'sleep 1.5; test ! -e /run/broken'"
    interval 2
}
vrrp_instance web {
    interface $LINK
    virtual_router_id 51
    @alpha priority 110
    @beta priority 100
    @witness priority 50
    PEERS
    virtual_ipaddress {
        192.0.2.100/24
    }
    virtual_routes {
        203.0.113.0/24 via 192.0.2.3
    }
    track_script {
        slow
    }
    notify_master "/usr/bin/systemctl start shop"
    notify_backup "/usr/bin/systemctl stop shop"
}
vrrp_instance mail {
    interface $LINK
    virtual_router_id 52
    @alpha priority 100
    @beta priority 110
    @witness priority 50
    virtual_ipaddress {
        192.0.2.101
    }
    track_interface {
        eth2
    }
}
"""
SETUP = "hotspare setup alpha beta --adopt --address-failover --outage-budget 6s 2>&1"
NODES = (alpha, beta, witness)


def has(node, host):
    return node.execute(f"ip -o address | grep 192.0.2.{host}/")[0] == 0


def await_holder(host, holder):
    holder.wait_until_succeeds(f"ip -o address | grep 192.0.2.{host}/", timeout=60)
    for node in NODES:
        if node is not holder and node.is_up():
            node.wait_until_fails(f"ip -o address | grep 192.0.2.{host}/")


def configure(nodes, peers=""):
    for node in nodes:
        node.copy_text(FILE, TEXT.replace("PEERS", peers).replace("/bin/sh", "/usr/bin/dash"))
        node.copy_text("/etc/systemd/system/shop.service", "[Service]\nExecStart=sleep infinity\n")
        node.succeed("systemctl unmask keepalived; systemctl enable keepalived; systemctl restart keepalived")


keepalived_pair.start(alpha, beta, witness)

with subtest("a VRRP peer outside the cluster is refused"):
    configure([alpha], "unicast_peer {\n192.0.2.77\n}")
    t.assertIn("peer 192.0.2.77 would take the address", alpha.fail(SETUP))

with subtest("the keepalived of a witness is disabled too"):
    configure(NODES)
    await_holder(100, alpha)
    await_holder(101, beta)
    t.assertIn("witness: keepalived.service will be disabled", alpha.succeed("hotspare setup alpha beta witness --witness witness --adopt --dry-run"))

with subtest("a silent backup on another machine is found afterwards"):
    invocation = alpha.succeed("systemctl is-active shop; systemctl show -P InvocationID shop")
    output = alpha.fail(SETUP, timeout=200)
    log.info(output)
    t.assertIn("warning: startup_script is not carried over", output)
    t.assertIn("another machine also answers for 192.0.2.10", output)
    witness.succeed("systemctl disable --now keepalived")
    alpha.succeed(SETUP, timeout=200)
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    t.assertEqual(alpha.succeed("systemctl is-active shop; systemctl show -P InvocationID shop"), invocation)
    t.assertEqual([has(node, host) for host in (100, 101) for node in (alpha, beta)], [True, False, False, True])

with subtest("a failed check moves one address with its route and its service, and it returns"):
    alpha.succeed("systemctl is-active shop; touch /run/broken")
    await_holder(100, beta)
    beta.wait_for_unit("shop.service")
    alpha.wait_until_fails("systemctl is-active shop")
    beta.succeed("ip route | grep 203.0.113.0/24")
    alpha.fail("ip route | grep 203.0.113.0/24")
    alpha.succeed("rm /run/broken")
    await_holder(100, alpha)

with subtest("a tracked interface moves the other address"):
    beta.block_network(2)
    beta.succeed("ip link set eth2 down")
    await_holder(101, alpha)
    beta.unblock_network(2)
    beta.succeed("ip link set eth2 up")
    await_holder(101, beta)

with subtest("a power cut starts the service on the standby"):
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    alpha.crash()
    await_holder(100, beta)
    beta.wait_for_unit("shop.service")

with subtest("dissolving the cluster removes the units of the scripts"):
    alpha.start()
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    alpha.succeed("hotspare dissolve --yes")
    for node in (alpha, beta):
        t.assertEqual(node.succeed("find /etc/systemd /run -name 'notify-script-*'"), "")
