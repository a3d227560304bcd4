# A MariaDB replica that was emptied or restored, or lacks a part of the log, is not promoted and is repaired. Killing the
# adapter while it changes the in-sync set loses nothing.
# lab-packages: mariadb-server openssh-server
# lab-slow: yes
import situations
from replicated_mariadb import Mariadb

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
situations.repair(db)
situations.changing_set(db)
