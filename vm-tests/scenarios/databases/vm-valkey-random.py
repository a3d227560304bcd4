# Valkey loses no confirmed write under random faults on machines whose power cuts lose unflushed writes (`make torture-db`).
# lab-stock: trixie valkey-server
# lab-machines: alpha beta
from databases import situations
from databases.replicated_valkey import Valkey

db = Valkey([alpha, beta, witness], client)
situations.start(db)
situations.random_faults(db)
