# `setup --adopt` takes the address from a running keepalived pair without breaking a connection, and the pair then fails over.
# lab-packages: openssh-server haproxy
from fixtures import keepalived_pair
from fixtures.keepalived_pair import Connection, await_holder
from fixtures.manual import procedure

client.start()
keepalived_pair.start(alpha, beta)

with subtest("a connection survives the adoption"):
    connection = Connection(client)
    beta.succeed(f"chmod 600 {keepalived_pair.FILE}")
    for step in procedure("guides/from-keepalived.md", "Adopt the address", (alpha, beta)):
        step()
    beta.wait_until_succeeds("hotspare status")
    connection.close()
    await_holder(client, alpha, beta)
    for node in (alpha, beta):
        node.fail("pgrep keepalived", "systemctl is-enabled keepalived")

with subtest("the arguments of a script from a private file stay private"):
    for node in (alpha, beta):
        node.succeed("grep 'pidof haproxy' /etc/hotspare/*.sh")
        node.fail("runuser -u nobody -- grep -rqs pidof /etc/hotspare /run/systemd/generator")

with subtest("a power cut fails over"):
    alpha.crash()
    await_holder(client, beta, alpha)
