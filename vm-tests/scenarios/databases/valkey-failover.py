# `hotspare setup --database` replicates one running Valkey, and no confirmed write is lost in a switchover, a power
# cut, a partition or a restart. The old primary rejoins by itself, and keeps the writes that only it had. Replication is encrypted.
# lab-packages: valkey-server openssh-server
from databases import situations
from databases.replicated import await_status
from databases.replicated_valkey import CLI, Valkey

db = Valkey([alpha, beta, witness], client)
situations.start(db)
situations.encryption(db, lambda node, text: node.succeed(f"{CLI} set customer {text}"))
situations.failover(db, lambda node: node.succeed(f"{CLI} set customer grace_hopper"))

with subtest("the write that the isolated primary has accepted is kept, and a switchover has kept nothing"):
    t.assertEqual(beta.succeed(f"{CLI} get customer").strip(), "ada_lovelace")
    kept = alpha.succeed(f"ls -d {db.DATA}/hotspare-unreplicated-*").split()
    t.assertEqual(len(kept), 1)
    await_status(beta, kept[0])
    alpha.succeed(f"runuser -u valkey -- valkey-server --dir {kept[0]} --appendonly yes --port 6400 --bind 127.0.0.1 --daemonize yes")
    alpha.wait_until_succeeds("valkey-cli -p 6400 get customer | grep -x grace_hopper")
    alpha.succeed("valkey-cli -p 6400 shutdown nosave")
