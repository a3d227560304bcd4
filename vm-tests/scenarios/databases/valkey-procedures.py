# Valkey's parameters and users are compared between the nodes, and the manual's procedures work: a parameter that needs a
# restart, a new password, a restore and an upgrade.
# lab-packages: valkey-server openssh-server sudo
# lab-slow: yes
from databases import situations
from cluster import VIP4
from layers import ARCHIVES
from databases.replicated import TIMEOUT, await_status
from databases.replicated_valkey import CLI, SETTINGS, Valkey

db = Valkey([alpha, beta, witness], client)
situations.start(db)

with subtest("a replica of the user's own is reported while it has an append-only file"):
    own = "valkey-cli -e -p 6400"
    server = "valkey-server --port 6400 --bind 127.0.0.1 --dir /root --replicaof 127.0.0.1 6379 --masterauth secret"
    alpha.succeed(f"systemd-run -q --unit=own-replica {server} --appendonly yes --appendfsync always")
    await_status(witness, "can confirm WAITAOF in place of the standby")
    alpha.succeed(f"{own} config set appendonly no")
    witness.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
    alpha.succeed(f"{own} role | grep -x connected", "systemctl stop own-replica")

with subtest("a parameter or a user that differs is reported, and so is a change to the adapter's parameters"):
    alpha.succeed(f"{CLI} config set maxmemory 1000000000 appendfsync no", f"{CLI} acl setuser shop on")
    for text in ("maxmemory is 0 here, but 1000000000", "ACL users is not the same", "CONFIG SET appendfsync always"):
        await_status(witness, text)

with subtest("a standby does not confirm a command that it cannot run"):
    beta.succeed(f"echo 'rename-command XADD hidden' >> {SETTINGS}; systemctl restart {db.UNIT}; sed -i /^rename-command/d {SETTINGS}")
    db.expect_protected(alpha)
    await_status(witness, "the list of commands is not the same")
    alpha.succeed(f"{CLI} xadd events 1 a b")
    beta.wait_until_succeeds(f"{CLI} xlen events | grep -x 1", timeout=TIMEOUT)

for value in ("32", "8"):
    with subtest(f"databases becomes {value} without a failover"):
        names = {"pg_conftool 17 main set max_connections 80": f"echo 'databases {value}' >> {SETTINGS}", "postgresql@17-main": db.UNIT}
        for step in db.procedure("Change a parameter that needs a restart", names):
            step()
            db.expect_protected(alpha)
        t.assertEqual([node.succeed(f"{CLI} config get databases").split()[1] for node in (alpha, beta)], [value, value])

with subtest("a backup undoes a mistake on both nodes"):
    client.succeed("systemctl stop writer")
    alpha.succeed(f"{CLI} --rdb /srv/backup.rdb", f"{CLI} del orders")
    stamp = alpha.succeed("hotspare-lease in-sync default --json | jq .stamp").strip()
    alpha.wait_until_succeeds(f"hotspare-lease in-sync default --json | jq -e '.stamp > {stamp} + 1'")
    stop_group, stop_servers, _, force, start_standby = db.procedure("Restore to a point in time", {"postgresql@17-main": db.UNIT})
    (restore,) = db.procedure("Restore Valkey from a snapshot")
    stop_group()
    alpha.wait_until_succeeds("hotspare-lease in-sync default --json | jq -e '.holder == null'", timeout=TIMEOUT)
    stop_servers()
    restore()
    await_status(alpha, "restored or emptied")
    force()
    start_standby()
    db.start_writer(client, VIP4)
    db.expect_protected(alpha)
    t.assertIn(0, db.rows(beta))

# Debian has one major version, but a reinstallation runs the same package scripts.
situations.upgrade(db, f"{ARCHIVES}/valkey*.deb")

with subtest("a node is promoted after the password has changed"):
    client.succeed("systemctl stop writer")
    (change,) = db.procedure("Change Valkey's password")
    for node in (alpha, beta):
        node.succeed(f"{CLI} config rewrite")
    alpha.succeed(f"sed -i '/^user default /s/#./#/' {SETTINGS}")
    await_status(witness, "a restart would change the password")
    change()
    alpha.succeed(f"systemctl restart {db.UNIT}")
    alpha.wait_until_succeeds("REDISCLI_AUTH='new secret' valkey-cli -e role | grep -x connected", timeout=TIMEOUT)
    db.await_in_sync(beta, alpha)
    alpha.succeed("hotspare switchover --to alpha", timeout=TIMEOUT)
    db.await_in_sync(alpha, beta)
    alpha.succeed("REDISCLI_AUTH='new secret' valkey-cli -e sadd orders 1")
    alpha.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
