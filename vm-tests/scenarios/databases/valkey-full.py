# A full disk under Valkey is reported on the standby, and causes a failover on the primary. No confirmed write is lost.
# Exhausted connections are reported on either node, and cause no failover.
# lab-packages: valkey-server openssh-server
# lab-slow: yes
from databases import situations
from databases.replicated import TIMEOUT, await_status
from databases.replicated_valkey import CLI, Valkey

db = Valkey([alpha, beta, witness], client)
situations.full_disks(db)

term = beta.succeed("hotspare-lease show default")
for node in (alpha, beta):
    node.succeed(f"{CLI} config set maxclients 12")
for node in (alpha, beta):
    with subtest(f"exhausted connections on {node.name} are reported"):
        node.succeed(f"systemd-run -q --unit=idle sh -c 'for n in $(seq 12); do sleep infinity | {CLI} & sleep 0.1; done; wait'")
        await_status(beta, "all connections are in use")
        db.await_commits()
        node.succeed("systemctl stop idle")
        beta.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
        t.assertEqual(beta.succeed("hotspare-lease show default"), term)
