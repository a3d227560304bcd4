# `hotspare setup --database --strict` refuses a Valkey that would lose its data, and adopts an existing replica. Writes are
# refused without a standby.
# lab-packages: valkey-server openssh-server
# lab-slow: yes
# lab-unhealthy: without its replica, the group has one candidate
from databases import situations
from databases.replicated import CONFIG, append, await_status
from databases.replicated_valkey import CLI, SETTINGS, Valkey

db = Valkey([alpha, beta, witness], client)

with subtest("setup refuses a server without an append-only file"):
    alpha.succeed(f"{CLI} config set appendonly no")
    t.assertIn("CONFIG SET appendonly yes", alpha.fail(f"{db.setup} --witness witness"))
    alpha.fail(f"test -e {CONFIG}")
    alpha.succeed(f"{CLI} config set appendonly yes")

with subtest("setup refuses a renamed command and replication over TLS"):
    append(beta, SETTINGS, "rename-command CONFIG hidden\ntls-replication yes\n")
    refusal = alpha.fail(f"{db.setup} --witness witness")
    t.assertIn("remove `rename-command CONFIG`", refusal)
    t.assertIn("remove `tls-replication`", refusal)
    beta.succeed(f"sed -i /^rename-command/,+1d {SETTINGS}")

with subtest("setup refuses a server without a plain port"):
    append(beta, SETTINGS, "port 0\n")
    t.assertIn("replication over TLS is not supported; set `port`", alpha.fail(f"{db.setup} --witness witness"))
    beta.succeed(f"sed -i '$d' {SETTINGS}")

with subtest("setup refuses an include with a wildcard, and different passwords"):
    append(beta, SETTINGS, "include /etc/valkey/conf.d/*.conf\n")
    t.assertIn("`include` with a wildcard", alpha.fail(f"{db.setup} --witness witness"))
    beta.succeed(f"sed -i '$d' {SETTINGS}; echo 'requirepass other' >> {SETTINGS}; systemctl restart {db.UNIT}")
    t.assertIn("requirepass differs", alpha.fail(f"{db.setup} --witness witness"))
    beta.succeed(f"sed -i '$d' {SETTINGS}; systemctl restart {db.UNIT}")

situations.adopt_in_strict_mode(db)

with subtest("a different password on the standby is reported"):
    beta.succeed(f"echo 'requirepass other' >> {SETTINGS}; systemctl restart {db.UNIT}")
    await_status(alpha, "requirepass is not the same as on alpha")
    beta.succeed(f"sed -i '/^requirepass other/d' {SETTINGS}; systemctl restart {db.UNIT}")
    db.expect_protected(alpha)

with subtest("the adapter restores the lag limit, without which the primary would write alone"):
    alpha.succeed(f"{CLI} config set min-replicas-max-lag 0")
    alpha.wait_until_succeeds(f"{CLI} config get min-replicas-max-lag | grep -x 2")
    db.expect_protected(alpha)

with subtest("the stamp survives a full memory and FLUSHALL"):
    client.succeed("systemctl stop writer")
    stamp = alpha.succeed("hotspare-lease in-sync default --json | jq .stamp").strip()
    alpha.succeed(f"{CLI} flushall", f"{CLI} config set maxmemory 1")
    alpha.wait_until_succeeds(f"hotspare-lease in-sync default --json | jq -e '.stamp > {stamp} + 1'")
    t.assertEqual(alpha.succeed(f"{CLI} config get maxmemory", f"{CLI} dbsize").split(), ["maxmemory", "1", "0"])
    client.succeed("rm /root/commits")
    db.start_writer(client, "vip")
    db.switch_to(beta)

situations.release(db, beta)
