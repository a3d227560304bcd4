# Debian 12 with its systemd 252 is served like a newer one: a service that crashes is restarted where it is, an address that is claimed anew stays, a
# planned move and a power cut move the role. So it is with dbus-broker in place of dbus-daemon.
# lab-stock: bookworm
from packages import build, install, logins

made = build("0.1.0")
start_all()
logins(alpha, beta, witness)
for node in (alpha, beta, witness):
    node.succeed("pgrep -x dbus-broker")
    install(node, made)
    node.succeed("mkdir -p /etc/systemd/system/nginx.service.d; printf '[Service]\\nRestart=on-failure\\n' > /etc/systemd/system/nginx.service.d/restart.conf")
alpha.succeed("hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service", timeout=180)
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
client.succeed("systemd-run -q --unit=watcher -p Type=notify lab-client 192.0.2.100:80 --out /tmp/seen")


def stays(node, epoch: int) -> None:
    """Nothing has moved, and everything is up."""
    node.wait_until_succeeds("systemctl is-active nginx cluster-address-1")
    client.wait_until_succeeds(f"curl -sf --max-time 1 http://vip/who | grep -x {node.name}")
    node.wait_until_succeeds(f"(hotspare status -v || true) | grep 'primary: serving$'", timeout=30 + 10)  # a crash is reported for 30 s
    assert f"primary     {node.name} (epoch {epoch}," in node.succeed("hotspare status -v || true")


with subtest("the service and the program that has the address are killed: each comes back, and nothing moves"):
    for unit in ("nginx.service", "cluster-address-1.service"):
        alpha.succeed(f"systemctl kill -s KILL {unit}")
        alpha.wait_until_succeeds(f"systemctl show -p NRestarts --value {unit} | grep -x 1")
        stays(alpha, 1)

with subtest("a planned move, and a power cut"):
    alpha.succeed("hotspare switchover")
    stays(beta, 2)
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'")
    beta.crash()
    stays(alpha, 3)
    alpha.succeed("hotspare doctor | grep 'systemd: version 252'")

with subtest("the other packages install too, except the one that needs Cockpit"):
    others = sorted(package.name.split("_")[0] for package in made.glob("hotspare-*.deb") if "cockpit" not in package.name)
    t.assertIn("hotspare-volumes", others)
    install(alpha, made, " ./".join(f"{name}_*.deb" for name in others))
    t.assertEqual(alpha.succeed(f"dpkg-query -W -f '${{db:Status-Status}} ' {' '.join(others)}").split(), ["installed"] * len(others))
    stays(alpha, 3)
