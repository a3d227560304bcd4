# Links that are DNS names carry votes, heartbeats and replication, survive a silent DNS server, and follow a new address.
# lab-config: outage-budget "5s"; volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"
# lab-slow: yes
import re
import socket
import threading

from nspawn import sh
from volumes import make_copies, wait_equal

FILE, SERVER = "/etc/hotspare/cluster.kdl", "192.0.2.53"
zone = {b"alpha": "192.0.2.1", b"beta": "192.0.2.2", b"witness": "192.0.2.4"}
silent = threading.Event()
nodes = (alpha, beta, witness)


def serve_dns(server):
    while True:
        query, peer = server.recvfrom(512)
        end = query.index(b"\0", 12) + 5
        address = zone.get(query[13 : 13 + query[12]])
        is_a = query[end - 4 : end - 2] == b"\0\1"
        answer = b"\xc0\x0c\0\1\0\1\0\0\0\1\0\4" + socket.inet_aton(address) if address and is_a else b""
        header = query[:2] + bytes([0x81, 0x80 if address else 0x83, 0, 1, 0, bool(answer), 0, 0, 0, 0])
        if not silent.is_set():
            server.sendto(header + query[12:end] + answer, peer)


def wait_for_witness(answering):
    alpha.wait_until_succeeds(f"(hotspare status --json || true) | jq -e '.groups[0].voters[] | select(.name == \"witness\") | .answering == {answering}'")


sh("ip", "address", "add", f"{SERVER}/24", "dev", "br1")
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind((SERVER, 53))
threading.Thread(target=serve_dns, args=(server,), daemon=True).start()
for node in nodes:
    (node.root / "etc/resolv.conf").unlink(missing_ok=True)
    (node.root / "etc/resolv.conf").write_text(f"nameserver {SERVER}\n")
    config = node.root / FILE.lstrip("/")
    config.write_text(re.sub(r'(node "(\w+)" \S+) .*', r'\1 { link "\2.lab.test"; }', config.read_text()))
make_copies(alpha, beta)
start_all()

with subtest("a cluster with only names forms"):
    wait_equal(alpha, beta)
    alpha.wait_until_succeeds("hotspare status")
    alpha.wait_until_succeeds("hotspare-heartbeat listen --once --json | grep witness.lab.test | grep alive")
    t.assertIn("alpha.lab.test on eth1", alpha.execute("hotspare doctor")[1])
    epoch = alpha.succeed("hotspare status --json | jq .groups[0].epoch")

with subtest("doctor names a link that does not resolve"):
    alpha.succeed(f"sed s/witness.lab/wintess.lab/ {FILE} > /tmp/typo.kdl")
    t.assertIn("cannot resolve wintess.lab.test, a link of witness", alpha.fail("hotspare doctor --config /tmp/typo.kdl"))

with subtest("while DNS is silent, leases are renewed and restarted daemons use their saved addresses"):
    silent.set()
    alpha.wait_until_succeeds("journalctl -u hotspare-leased | grep 'cannot resolve link beta.lab.test.*last known address'", 60)
    for node in (beta, alpha):
        node.succeed("systemctl restart hotspare-leased")
        node.succeed("systemctl restart hotspare-replicate@data")
    wait_equal(alpha, beta)
    alpha.wait_until_succeeds("hotspare status")
    silent.clear()

with subtest("the witness gets a new address"):
    witness.succeed("ip address del 192.0.2.4/24 dev eth1; ip address add 192.0.2.44/24 dev eth1")
    wait_for_witness("false")
    zone[b"witness"] = "192.0.2.44"
    wait_for_witness("true")
    alpha.wait_until_succeeds("hotspare status")
    t.assertEqual(alpha.succeed("hotspare status --json | jq .groups[0].epoch"), epoch)
    beta.wait_until_succeeds("grep -x 192.0.2.44 /var/lib/hotspare/witness.lab.test.link")

with subtest("the standby takes over with the vote of that witness"):
    alpha.crash()
    beta.wait_for_unit("cluster-primary.target")
