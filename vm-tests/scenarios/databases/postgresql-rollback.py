# If the first promotion fails, or the clone in strict mode, `hotspare setup --database` leaves
# the server writable as it was, and can be repeated.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from replicated import CONFIG
from replicated_postgresql import Postgresql, sql

DROP_IN = "/etc/systemd/system/cluster-promote.service.d"

db = Postgresql([alpha, beta, witness], client)
db.create(alpha)

with subtest("the cluster is taken apart again"):
    alpha.succeed(f"mkdir {DROP_IN}")
    alpha.copy_text(f"{DROP_IN}/fail.conf", "[Service]\nExecStartPre=/bin/false\n")
    t.assertIn("was rolled back", alpha.fail(f"{db.setup} --witness witness", timeout=300))
    alpha.succeed(db.IS_WRITABLE)
    alpha.fail(db.IS_WAITING)
    t.assertEqual(db.rows(alpha), {0})
    for node in db.nodes:
        node.fail(f"test -e {CONFIG}", "systemctl is-active hotspare-arbiter hotspare-leased cluster-follow")

with subtest("in strict mode, a standby that cannot clone has the same effect"):
    alpha.succeed(f"rm -r {DROP_IN}")
    db.cut_replication(beta)
    t.assertIn("was rolled back", alpha.fail(f"{db.setup} --witness witness --strict", timeout=300))
    alpha.succeed(db.WRITE, timeout=30)
    t.assertEqual(sql(alpha, "SELECT count(*) FROM pg_replication_slots"), "0")
    db.restore_replication(beta)

with subtest("the same command succeeds once the cause is gone"):
    db.set_up()
    db.expect_protected(alpha)
