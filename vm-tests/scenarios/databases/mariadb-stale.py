# A MariaDB replica that has missed writes is never promoted, except by `hotspare force`.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
import situations
from replicated_mariadb import Mariadb

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
situations.stale(db)
