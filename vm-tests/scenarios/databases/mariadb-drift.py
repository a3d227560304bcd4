# MariaDB's variables and plugins are compared between the nodes, a standby that is written to is cloned whatever its
# replication domain, and such a write never displaces a commit unnoticed.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
import re

from databases import situations
from cluster import REPO
from databases.replicated import TIMEOUT, await_status, logged
from databases.replicated_mariadb import OPTIONS, Mariadb, holds, sql

db = Mariadb([alpha, beta, witness], client)
for node in (alpha, beta):
    node.succeed(f"echo 'gtid_domain_id = {node.number}' >> {OPTIONS}")
    node.copy_text("/root/.my.cnf", "[mysql]\nskip-column-names\n")

with subtest("setup refuses a variable that differs, a role that can write to a standby, and a filter for marked events"):
    sql(beta, "SET GLOBAL time_zone = '+05:00', GLOBAL replicate_events_marked_for_skip = FILTER_ON_SLAVE")
    sql(beta, "CREATE ROLE dba; GRANT READ_ONLY ADMIN ON *.* TO dba; CREATE USER app; GRANT dba TO app")
    sql(beta, "CHANGE MASTER 'erp' TO master_host = 'alpha'")
    beta.succeed(f"echo 'aria_log_dir_path = /var/tmp' >> {OPTIONS}")
    refusal = alpha.fail(f"{db.setup} --witness witness")
    t.assertIn("aria-log-dir-path is not supported", refusal)
    beta.succeed(f"sed -i /aria_log_dir_path/d {OPTIONS}")
    t.assertIn("RESET SLAVE 'erp' ALL", refusal)
    sql(beta, "RESET SLAVE 'erp' ALL")
    for text in ("time_zone differs", "dba could write to a standby", "replicate_events_marked_for_skip leaves writes out"):
        t.assertIn(text, refusal)
    sql(beta, "SET GLOBAL time_zone = DEFAULT, GLOBAL replicate_events_marked_for_skip = DEFAULT; DROP USER app")
situations.start(db)

with subtest("a variable, a plugin and an account that differ later are reported"):
    change = "SET GLOBAL sql_mode = ''; INSTALL SONAME 'auth_ed25519'; SET sql_log_bin = 0; CREATE USER late"
    sql(alpha, change)
    for text in ("sql_mode is not the same as on alpha", "the list of plugins is not the same", "remote accounts is not the same"):
        await_status(witness, text)
    sql(beta, change)
    alpha.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
    sql(alpha, "SET GLOBAL sql_mode = DEFAULT")

with subtest("a write in the standby's own domain is undone by a clone"):
    sql(beta, "DELETE FROM shop.orders WHERE id = 0")
    beta.wait_until_succeeds(holds("COUNT(*) FROM shop.orders WHERE id = 0"), timeout=TIMEOUT)
    db.expect_protected(alpha)
    db.switch_to(beta)
    t.assertEqual((logged(alpha, "cloning from"), logged(beta, "cloning from")), (0, 2))

with subtest("a standby that does not apply its log is reported, and is not promoted after a write that displaces a commit"):
    db.pause_apply(alpha)
    await_status(witness, "alpha has not confirmed the last stamp")
    beta.succeed("hotspare pause")
    beta.crash()
    alpha.wait_until_succeeds(f"ls {db.DATA}/saved-hotspare-relay.*")
    sql(alpha, "STOP SLAVE; START SLAVE")  # deletes the relay log
    sql(alpha, f"SET gtid_domain_id = {beta.number}; FLUSH PRIVILEGES")
    await_status(alpha, "it was written to")
    alpha.succeed("hotspare resume", f"grep incomplete {db.DATA}/hotspare.origin")
    db.expect_no_primary(alpha, "it was written to")
    guide = (REPO / "docs/guides/mariadb-replication.md").read_text().split("### Promote a standby that was written to")[1]
    alpha.succeed(re.findall(r"```sh\n(.*?)```", guide, re.DOTALL)[0], timeout=TIMEOUT)
    db.await_commits()
    t.assertLessEqual(len({commit.number for commit in db.commits(client)} - db.rows(alpha)), 1)
