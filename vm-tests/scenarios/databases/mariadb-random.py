# MariaDB loses no acknowledged commit under random, overlapping faults. MINUTES and SEED in the environment select the run.
# lab-packages: mariadb-server mariadb-backup openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_mariadb import Mariadb

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
situations.random_faults(db)
