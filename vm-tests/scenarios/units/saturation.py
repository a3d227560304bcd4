# Saturating load on nginx, Apache and PostgreSQL, with reloads, is no hang. It lasts for MINUTES=10.
# lab-config: outage-budget "15s"; boot-grace "60s"; unit "apache2.service"; unit "postgresql@17-main.service"
# lab-packages: apache2 apache2-utils postgresql-17
# lab-slow: yes
# lab-unhealthy: PostgreSQL's data is not replicated
import os

from fixtures.unit_groups import observe

MINUTES = int(os.environ.get("MINUTES") or 10)
SERVERS = "nginx apache2 postgresql@17-main"
LOAD = {
    80: "ab -r -s 120 -c 600 -n 100000 http://vip/who",
    8080: "ab -r -s 120 -k -c 600 -n 100000 http://vip:8080/",
    5432: "pgbench -h vip -U postgres -n -S -C -c 80 -j 80 -T 60 postgres",
}
for node in machines:
    (node.root / "etc/apache2/ports.conf").write_text("Listen 8080\n")
    (node.root / "etc/postgresql/17/main/conf.d/listen.conf").write_text("listen_addresses = '*'\n")
    with (node.root / "etc/postgresql/17/main/pg_hba.conf").open("a") as file:
        file.write("host all all 192.0.2.0/24 trust\n")
start_all()
alpha.wait_for_unit("cluster-up.service", timeout=120)
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", timeout=120)
client.succeed("pgbench -h vip -U postgres -i postgres")

for port, command in LOAD.items():
    client.succeed(f"systemd-run -q --unit=load-{port} -p Restart=always {command}")
for port in LOAD:
    alpha.wait_until_succeeds(f"ss -Hltn 'sport = :{port}' | awk '$2 > 0' | grep .", timeout=120)

for _ in range(MINUTES):
    seen = observe(alpha, 60)["default"]
    t.assertEqual(seen.moved, float("inf"), seen.reasons)
    t.assertEqual([reason for reason in seen.reasons if "hangs" in reason], [])
    alpha.succeed(f"systemctl reload {SERVERS}")
client.succeed("journalctl -u load-5432 | grep 'tps = '", "systemctl stop 'load-*'")
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'primary: serving$'", timeout=60)
alpha.fail("journalctl -u hotspare-leased | grep -F '(hung)'")
