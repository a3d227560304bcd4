# MariaDB loses no acknowledged commit under random faults on machines whose power cuts lose unflushed writes (`make torture-db`).
# lab-stock: trixie mariadb-server mariadb-backup
# lab-machines: alpha beta
from databases import situations
from databases.replicated_mariadb import Mariadb

db = Mariadb([alpha, beta, witness], client)
situations.start(db)
situations.random_faults(db)
