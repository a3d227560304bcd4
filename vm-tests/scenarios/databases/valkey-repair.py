# A Valkey replica that was emptied or restored, or lacks a part of the log, is not promoted and is repaired. Killing the
# adapter while it changes the in-sync set loses nothing.
# lab-packages: valkey-server openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated_valkey import Valkey

db = Valkey([alpha, beta, witness], client)
situations.start(db)
situations.repair(db)
situations.changing_set(db)
