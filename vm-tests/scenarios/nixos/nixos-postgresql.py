# PostgreSQL of NixOS on a volume: what was committed before the power cut is there after it, on the other machine.
# lab-machines: alpha beta
from volumes import wait_equal

start_all()
alpha.wait_for_unit("hotspare-leased.service")
beta.wait_for_unit("hotspare-leased.service")
alpha.succeed("hotspare-replicate create data --first --format ext4")
beta.succeed("hotspare-replicate create data")
for machine in (alpha, beta):
    machine.succeed("systemctl reset-failed; systemctl start hotspare-replicate@data")

with subtest("it starts on the volume"):
    alpha.wait_for_unit("postgresql.service")
    alpha.succeed("mountpoint /var/lib/postgresql")
    alpha.wait_until_succeeds("runuser -u postgres -- psql -c 'create table kept (n int)'")
    wait_equal(alpha, beta)
    alpha.succeed("runuser -u postgres -- psql -c 'insert into kept select generate_series(1, 1000)'")

with subtest("power cut: every committed row is on the other machine"):
    alpha.crash()
    beta.wait_for_unit("postgresql.service")
    t.assertEqual(beta.wait_until_succeeds("runuser -u postgres -- psql -Atc 'select count(*) from kept'").strip(), "1000")

with subtest("cut off from everything while somebody commits: what was acknowledged is on the other machine, and both copies are equal afterwards"):
    alpha.start()
    alpha.wait_for_unit("cluster-standby.target")
    wait_equal(beta, alpha)
    beta.succeed("systemctl start commits")
    beta.wait_until_succeeds("test $(cat /tmp/acknowledged) -gt 1100")
    beta.block()
    alpha.wait_for_unit("postgresql.service")
    number = beta.wait_until_succeeds("! systemctl is-active -q commits && cat /tmp/acknowledged").strip()
    t.assertEqual(alpha.wait_until_succeeds(f"runuser -u postgres -- psql -Atc 'select count(*) from kept where n <= {number}'").strip(), number)
    beta.unblock()
    wait_equal(alpha, beta)
    alpha.succeed("hotspare-replicate verify data")
