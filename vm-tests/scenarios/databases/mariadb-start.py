# A MariaDB replica whose start takes long, as it does with crash recovery, catches up without a clone.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
import time

import situations
from replicated import TIMEOUT, logged
from replicated_mariadb import Mariadb

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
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
