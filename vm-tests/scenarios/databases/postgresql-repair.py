# A PostgreSQL replica that was emptied or restored, or lacks a part of the log, is not promoted and is repaired. Killing the
# adapter while it changes the in-sync set loses nothing.
# A replica applies its backlog before it is promoted, and one that is half rewound does not start.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import logged, on_disk
from databases.replicated_postgresql import Postgresql, sql

db = Postgresql([alpha, beta, witness], client)
situations.start(db)
situations.backlog(db)

with subtest("a rewind is interrupted: the database does not start, and is cloned"):
    db.cut_replication(beta)
    db.await_in_sync(alpha)
    clones = logged(beta, "cloning from alpha")
    sql(beta, "SELECT pg_promote()")  # makes its history diverge
    beta.wait_until_succeeds("journalctl -u cluster-follow | grep 'is writable on a standby'")
    with situations.slow_links(alpha):
        db.restore_replication(beta)
        beta.wait_until_succeeds(f"test -e {db.DATA}.hotspare-incomplete", timeout=120)
        beta.crash()
    on_disk(beta, f"test -e {db.DATA}.hotspare-incomplete")
    beta.start()
    beta.wait_until_succeeds(f"journalctl -b -u {db.UNIT} | grep 'a repair was interrupted'")
    db.expect_protected(alpha)
    t.assertEqual(logged(beta, "cloning from alpha"), clones + 1)

situations.repair(db)
situations.changing_set(db)
