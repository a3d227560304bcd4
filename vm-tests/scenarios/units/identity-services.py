# After a power cut, Debian's RabbitMQ keeps the dead node's name, and Kea listens on the service address.
# lab-packages: rabbitmq-server kea-dhcp4-server
# lab-config: outage-budget "15s"; boot-grace "60s"; hostname "alpha"; address-order "first"; unit "kea-dhcp4-server.service"; unit "rabbitmq-server.service"
# lab-slow: yes
KEA = '{"Dhcp4": {"interfaces-config": {"interfaces": ["eth1"]}, "subnet4": [{"id": 1, "subnet": "192.0.2.0/24"}]}}'


def check(node):
    node.wait_until_succeeds("sleep 1; systemctl is-active cluster-up.service", timeout=240)
    node.succeed("systemctl is-active rabbitmq-server", "test -d /var/lib/rabbitmq/mnesia/rabbit@alpha")
    node.fail("test -d /var/lib/rabbitmq/mnesia/rabbit@beta")
    node.wait_until_succeeds("ss -Hlnu | grep -F 192.0.2.100:67")
    witness.succeed("nc -z vip 5672")


for node in (alpha, beta):
    (node.root / "etc/kea/kea-dhcp4.conf").write_text(KEA)
for unit in ("kea-dhcp4-server", "rabbitmq-server"):
    (witness.root / f"etc/systemd/system/multi-user.target.wants/{unit}.service").unlink()
start_all()
check(alpha)
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", timeout=60)
alpha.crash()
check(beta)
beta.succeed("nsenter --uts --mount --target $(systemctl show -P MainPID rabbitmq-server) rabbitmqctl list_queues")
