# PostgreSQL loses no acknowledged commit under random faults on machines whose power cuts lose unflushed writes (`make torture-db`).
# lab-stock: trixie postgresql-17
# lab-machines: alpha beta
from databases import situations
from databases.replicated_postgresql import Postgresql

db = Postgresql([alpha, beta, witness], client)
situations.start(db)
situations.random_faults(db)
