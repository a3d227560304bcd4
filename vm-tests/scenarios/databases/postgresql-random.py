# PostgreSQL loses no acknowledged commit under random, overlapping faults. MINUTES and SEED in the environment select the run.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_postgresql import Postgresql

db = Postgresql([alpha, beta, witness], client)
situations.start(db)
situations.random_faults(db)
