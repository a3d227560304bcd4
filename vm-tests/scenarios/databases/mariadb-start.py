# An existing MariaDB replica that has had a filter is cloned. One whose start takes long, as it does with crash recovery,
# catches up without a clone. A filter from `CHANGE MASTER` causes a clone, and a promotion undoes a timeout for commits.
# Settings that keep a standby from applying its log are reported, and do not hold up its promotion.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
import time

from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_mariadb import Mariadb, holds, sql

db = Mariadb([alpha, beta, witness], client)

with subtest("setup clones a replica that it has refused because of a filter"):
    db.create(alpha)
    db.make_replica(beta, alpha)
    sql(beta, "STOP SLAVE; SET GLOBAL replicate_wild_ignore_table = 'shop.audit'; START SLAVE")
    sql(alpha, "CREATE TABLE shop.audit (n INT); INSERT INTO shop.audit VALUES (7)")
    beta.wait_until_succeeds(holds(f"@@gtid_slave_pos = '{sql(alpha, 'SELECT @@gtid_binlog_pos')}'"))
    t.assertIn("will be cloned once the filter is removed", alpha.fail(f"{db.setup} --witness witness"))
    beta.succeed(f"systemctl restart {db.UNIT}")
    beta.wait_until_succeeds("mariadb --skip-ssl -e 'SHOW SLAVE STATUS' --vertical | grep 'Slave_IO_Running: Yes'")
    db.set_up()
    db.expect_protected(alpha)
    t.assertEqual(sql(beta, "SELECT n FROM shop.audit"), "7")

clones = logged(beta, "cloning from")

with subtest("the start takes longer than a running replica may go without progress"):
    beta.succeed(f"systemctl stop {db.UNIT}")
    db.await_in_sync(alpha)
    beta.succeed(f"systemctl start --no-block {db.UNIT}")
    beta.succeed(f"until systemctl show -p MainPID {db.UNIT} | grep -v =0; do :; done", timeout=TIMEOUT)
    beta.succeed(f"systemctl kill --kill-whom=main -s STOP {db.UNIT}")
    time.sleep(15)
    beta.succeed(f"systemctl kill --kill-whom=main -s CONT {db.UNIT}")
    db.expect_protected(alpha)
    t.assertEqual(logged(beta, "cloning from"), clones)

with subtest("a standby that ignores a replication domain is cloned"):
    sql(beta, "STOP SLAVE; CHANGE MASTER TO IGNORE_DOMAIN_IDS = (9); START SLAVE")
    sql(alpha, "SET gtid_domain_id = 9; INSERT INTO shop.orders VALUES (9)")
    beta.wait_until_succeeds(holds("COUNT(*) FROM shop.orders WHERE id = 9"), timeout=TIMEOUT)
    db.expect_protected(alpha)
    t.assertEqual(logged(beta, "cloning from"), clones + 1)

with subtest("a standby with other semi-synchronous settings becomes a primary that waits for its standby"):
    sql(beta, "SET GLOBAL rpl_semi_sync_master_timeout = 1000, GLOBAL rpl_semi_sync_master_wait_no_slave = OFF")
    db.switch_to(beta)

with subtest("a standby that waits for a replica of its own is reported, and takes over"):
    sql(alpha, "SET GLOBAL rpl_semi_sync_master_enabled = ON")
    await_status(beta, "SET GLOBAL rpl_semi_sync_master_enabled = OFF")
    beta.crash()
    db.expect_primary(alpha)
    beta.start()
    db.expect_protected(alpha)


def delay_beta():
    """Pauses beta's adapter meanwhile, which could otherwise reconnect first."""
    beta.succeed("systemctl kill --kill-whom=main -s STOP cluster-follow")
    sql(beta, "STOP SLAVE; CHANGE MASTER TO master_delay = 3600; START SLAVE")
    beta.wait_until_succeeds("mariadb --skip-ssl -e 'SHOW SLAVE STATUS' --vertical | grep 'Slave_IO_Running: Yes'")
    beta.succeed("systemctl kill --kill-whom=main -s CONT cluster-follow")


with subtest("a delayed standby is reported, and the advice removes the delay"):
    delay_beta()
    await_status(alpha, "master_delay is set")
    sql(beta, "STOP SLAVE")
    alpha.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
    db.expect_protected(alpha)

with subtest("a delayed standby that is still in sync takes over with every commit"):
    alpha.succeed("systemctl kill --kill-whom=main -s STOP cluster-promote")  # it would notice the reconnection
    delay_beta()
    db.await_commits()
    t.assertNotIn(db.commits(client)[-1].number, db.rows(beta))
    alpha.crash()
    db.expect_primary(beta)
