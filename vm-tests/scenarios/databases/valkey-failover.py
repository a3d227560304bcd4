# `hotspare setup --database` replicates one running Valkey, and no confirmed write is lost in a switchover, a power
# cut, a partition or a restart. The old primary rejoins by itself.
# lab-packages: valkey-server openssh-server
from databases import situations
from databases.replicated_valkey import Valkey

db = Valkey([alpha, beta, witness], client)
situations.start(db)
situations.failover(db)
