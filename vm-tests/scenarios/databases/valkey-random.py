# Valkey loses no confirmed write under random, overlapping faults. MINUTES and SEED in the environment select the run.
# lab-packages: valkey-server openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_valkey import Valkey

db = Valkey([alpha, beta, witness], client)
situations.start(db)
situations.random_faults(db)
