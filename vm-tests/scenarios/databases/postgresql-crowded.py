# A blackout does not reset the primary of a replicated PostgreSQL that has 200 busy connections and the default budget.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_postgresql import Postgresql, psql, sql
from fixtures.hiccups import blackout, protected

db = Postgresql([alpha, beta, witness], client)
for node in (alpha, beta):
    (node.root / "etc/postgresql/17/main/conf.d/crowded.conf").write_text("max_connections = 250\nshared_buffers = 1GB\n")
situations.start(db)
alpha.succeed("sed -i /outage-budget/d /etc/hotspare/cluster.kdl; hotspare push --yes", timeout=120)
primary, standby = protected(alpha, beta)

primary.succeed("touch /run/same-boot; runuser -u postgres -- pgbench -qi -s 5 shop")
primary.succeed("systemd-run -q --collect --uid=postgres pgbench -c 200 -R 300 -T 120 shop")
primary.wait_until_succeeds(psql("SELECT count(*) > 1000 FROM pgbench_history") + " | grep -x t", timeout=60)
t.assertEqual(sql(primary, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'"), "200")
with blackout(witness, standby, primary):
    primary.wait_until_fails("systemctl is-active cluster-lease", timeout=60)
protected(alpha, beta)
primary.succeed("test -e /run/same-boot")
