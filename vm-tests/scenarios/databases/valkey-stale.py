# A Valkey replica that has missed writes is never promoted, except by `hotspare force`.
# lab-packages: valkey-server openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_valkey import Valkey

db = Valkey([alpha, beta, witness], client)
situations.start(db)
situations.stale(db)
