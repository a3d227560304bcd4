"""The situations that every database adapter must handle. Each function starts and ends with alpha as the primary and
beta in sync, unless it says otherwise."""

from __future__ import annotations

import json
import os
import random
import re
import time
import unittest
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from nspawn import Nspawn
from databases.replicated import CONFIG, TIMEOUT, TUNNEL_PORT, Database, await_status, logged, on_disk

t = unittest.TestCase()


def start(db: Database) -> None:
    """Creates the cluster from a single server."""
    alpha, beta = db.candidates
    with db.step("setup clones the database and keeps the data that it replaces"):
        db.create(alpha)
        t.assertIn("beta will clone alpha", db.set_up())
        db.expect_protected(alpha)
        t.assertIn(0, db.rows(beta))
        if db.ORIGINAL:
            beta.succeed(f"test -e {db.ORIGINAL}")


def encryption(db: Database, store: Callable[[Nspawn, str], object]) -> None:
    """`store` writes a text on a node."""
    alpha, beta = db.candidates
    with db.step("the links carry neither data nor a password in clear"):
        for link in ("eth1", "eth2"):
            beta.succeed(f"systemd-run -q --unit=capture-{link} tcpdump -Z root -U --immediate-mode -i {link} -w /root/{link}.pcap tcp")
            beta.wait_for_file(f"/root/{link}.pcap")
        store(alpha, "ada_lovelace")
        time.sleep(11)  # the standby logs in twice
        beta.succeed("systemctl stop capture-eth1 capture-eth2; test $(cat /root/*.pcap | wc -c) -gt 10000")
        beta.fail("grep -a -e ada_lovelace -e secret -e hotspare_ /root/*.pcap")

    with db.step("status names the tunnel's port if a firewall blocks it"):
        db.cut_replication(beta)
        await_status(alpha, f"TCP port {TUNNEL_PORT}")
        db.restore_replication(beta)
        db.expect_protected(alpha)


def upgrade(db: Database, debs: str) -> None:
    """Ends with beta as the primary."""
    alpha, beta = db.candidates
    with db.step("the packages are upgraded as the manual describes"):
        names = {"apt install mariadb-server mariadb-backup": f"DEBIAN_FRONTEND=noninteractive apt-get install -y --reinstall --no-install-recommends -o Dpkg::Options::=--force-confold {debs}"}
        for step, primary in zip(db.procedure("Upgrade MariaDB or Valkey", names), (alpha, beta, beta), strict=True):
            step()
            db.expect_protected(primary)
        beta.wait_until_succeeds("hotspare status", timeout=TIMEOUT)


def lose_both(primary: Nspawn, standby: Nspawn) -> None:
    """Cuts the power of both nodes, so that both remain recorded."""
    primary.block()
    standby.crash()
    primary.crash()


@contextmanager
def slow_links(node: Nspawn) -> Iterator[None]:
    node.succeed("for link in eth1 eth2; do tc qdisc add dev $link root tbf rate 30mbit burst 64k limit 64k; done")
    yield
    node.succeed("for link in eth1 eth2; do tc qdisc del dev $link root; done")


def failover(db: Database, while_cut_off: Callable[[Nspawn], object] = lambda _: None) -> None:
    """Ends with beta as the primary."""
    alpha, beta = db.candidates
    with db.step("the standby refuses writes"):
        t.assertIn(db.READ_ONLY_ERROR, beta.fail(db.WRITE))

    with db.step("status and metrics show the sync state and the lag"):
        await_status(alpha, "replica  default on beta: in sync, lag ")
        alpha.succeed("hotspare status --json | jq -e '.groups[0].replicas[0] | .node == \"beta\" and .state == \"in-sync\" and .lag_bytes >= 0'")
        metrics = alpha.succeed("hotspare metrics")
        t.assertRegex(metrics, r'hotspare_replica_in_sync\{.*node="beta"\} 1\n')
        t.assertRegex(metrics, r'hotspare_replica_lag_bytes\{.*node="beta"\} \d+\n')

    with db.step("switchover: the old primary follows without a repair"):
        db.switch_to(beta)
        t.assertEqual(logged(alpha, "rewinding") + logged(alpha, "cloning"), 0)

    with db.step("the primary loses power: the standby takes over, and the old primary rejoins"):
        beta.crash()
        db.expect_primary(alpha)
        beta.start()
        db.expect_protected(alpha)

    with db.step("the primary is cut off with a local client: it is killed, restarts read-only, and rejoins without a clone"):
        db.start_writer(alpha, "127.0.0.1")
        db.await_commits(alpha)
        alpha.block()
        while_cut_off(alpha)
        db.expect_primary(beta)
        alpha.wait_until_succeeds(db.IS_READ_ONLY, timeout=TIMEOUT)
        alpha.succeed("systemctl stop writer")
        alpha.unblock()
        db.expect_protected(beta)
        t.assertLessEqual(db.rows(alpha), db.rows(beta))
        t.assertEqual(logged(alpha, "cloning"), 0)

    with db.step("the database is restarted on the primary: it is promoted again in the same lease term"):
        term = beta.succeed("hotspare-lease show default")
        beta.succeed(f"systemctl stop {db.UNIT}")
        await_status(beta, "is not writable")
        beta.succeed("systemctl kill --kill-whom=main -s STOP cluster-promote", f"systemctl start {db.UNIT}")
        t.assertIn("is not writable", beta.fail("hotspare status"))
        beta.succeed("systemctl kill --kill-whom=main -s CONT cluster-promote")
        db.expect_protected(beta)
        t.assertEqual(beta.succeed("hotspare-lease show default"), term)

    with db.step("the password is in no configuration file, command line or log"):
        password = alpha.succeed(db.PASSWORD).strip()
        t.assertRegex(password, "^[0-9a-f]{32,}$")
        for node in (alpha, beta):
            t.assertEqual(node.succeed("find /run/hotspare-database -type f -size +0 -perm /077"), "")
            t.assertFalse(password in node.succeed(f"journalctl; ps axww; cat {CONFIG} {db.LOGS}"))

    with db.step("setup can be repeated"):
        alpha.succeed(f"{db.setup} --witness witness")
        db.expect_protected(beta)
        db.log.info(f"{db.assert_has_all(beta)} acknowledged commits checked")


def stale(db: Database) -> None:
    """Ends with the client stopped."""
    alpha, beta, witness = db.nodes
    with db.step("replication alone is cut: the set shrinks and commits resume"):
        db.cut_replication(beta)
        db.await_in_sync(alpha)
        db.expect_primary(alpha)

    with db.step("a switchover to the dropped replica is refused, and the database is untouched"):
        invocation = alpha.get_unit_property(db.UNIT, "InvocationID")
        t.assertIn("not in sync", alpha.fail("hotspare switchover --to beta"))
        t.assertIn("alpha is primary", beta.fail("hotspare force --yes --replica default --reason 'only a test'"))
        t.assertEqual(alpha.get_unit_property(db.UNIT, "InvocationID"), invocation)
        db.restore_replication(beta)
        db.expect_protected(alpha)

    with db.step("the replica dies: the set shrinks and commits resume"):
        beta.crash()
        db.await_in_sync(alpha)
        db.expect_primary(alpha)

    with db.step("then the primary dies and the replica returns: nobody is primary until the primary returns"):
        alpha.crash()
        beta.start()
        db.expect_no_primary(beta, "the latest writes are on alpha")
        alpha.start()
        db.expect_protected(alpha)

    with db.step("alpha dies, beta writes and dies, alpha returns: alpha waits"):
        alpha.crash()
        db.expect_primary(beta)
        beta.crash()
        alpha.start()
        db.expect_no_primary(alpha, "the latest writes are on beta")
        beta.start()
        db.expect_protected(beta)

    with db.step("both die in sync and the replica returns: it takes over with every commit"):
        lose_both(beta, alpha)
        alpha.start()
        db.expect_primary(alpha)
        beta.start()
        db.expect_protected(alpha)

    with db.step("the replica and the witness are gone: nothing is promised, and the database is killed"):
        db.start_writer(alpha, "127.0.0.1")
        db.await_commits(alpha)
        witness.crash()
        beta.crash()
        alpha.wait_until_succeeds(db.IS_READ_ONLY, timeout=TIMEOUT)
        alpha.succeed("systemctl stop writer")
        alpha.crash()
        beta.start()
        witness.start()
        db.expect_primary(beta)
        alpha.start()
        db.expect_protected(beta)

    with db.step("the only recorded node is lost: down until force, which loses only what the replica missed"):
        db.cut_replication(alpha)
        db.await_in_sync(beta)
        beta.succeed(db.WRITE, timeout=TIMEOUT)
        beta.succeed("journalctl --sync")
        clones = logged(beta, "cloning from alpha")
        beta.crash()
        db.restore_replication(alpha)
        db.expect_no_primary(alpha, "the latest writes are on beta")
        alpha.wait_until_succeeds("hotspare-lease in-sync default --json | jq -e '.holder == null'")  # or force refuses
        kept = db.rows(alpha)
        db.client.succeed("systemctl stop writer")
        alpha.succeed("hotspare force --yes --replica default --reason 'beta has burned down'")
        witness.copy_text(CONFIG, alpha.succeed(f"cat {CONFIG}"))
        witness.succeed("hotspare apply")
        db.await_in_sync(alpha)
        alpha.succeed(db.IS_WRITABLE)
        t.assertEqual(db.rows(alpha), kept)

    with db.step("the abandoned node returns: it is cloned, and its data is kept"):
        beta.start()
        # It joins the in-sync set with its old configuration, but needs the new one to remain eligible.
        alpha.wait_until_succeeds("""hotspare status --json | jq -e '.groups[0].copies | sort == ["alpha", "beta"]'""", timeout=TIMEOUT)
        beta.copy_text(CONFIG, alpha.succeed(f"cat {CONFIG}"))
        beta.succeed("hotspare apply")
        db.await_in_sync(alpha, beta)
        t.assertEqual(db.rows(beta), kept)
        t.assertNotIn(1, kept)
        beta.succeed(f"test -e {db.OLD}")
        t.assertEqual(logged(beta, "cloning from alpha"), clones + 1)


def backlog(db: Database) -> None:
    alpha, beta = db.candidates

    def fall_behind(standby: Nspawn) -> None:
        db.pause_apply(standby)
        db.await_commits(count=150)
        t.assertNotIn(db.commits(db.client)[-100].number, db.rows(standby))

    with db.step("the replica has a backlog: it applies it before the promotion"):
        fall_behind(beta)
        alpha.crash()
        db.expect_primary(beta)
        alpha.start()
        db.expect_protected(beta)

    with db.step("the replica has a backlog and loses power too: it still applies it"):
        fall_behind(alpha)
        lose_both(beta, alpha)
        alpha.start()
        db.expect_primary(alpha)
        beta.start()
        db.expect_protected(alpha)


def repair(db: Database) -> None:
    alpha, beta = db.candidates
    with db.step("a recorded node is restored from a snapshot: it is not promoted, and catches up later"):
        beta.crash()
        on_disk(beta, f"cp -a {db.DATA} /root/snapshot")
        db.await_in_sync(alpha)
        beta.start()
        db.expect_protected(alpha)
        lose_both(alpha, beta)
        on_disk(beta, f"rm -r {db.DATA}; mv /root/snapshot {db.DATA}")
        beta.start()
        db.expect_no_primary(beta, "restored or emptied")
        alpha.start()
        db.expect_protected(alpha)

    with db.step("the recorded primary is emptied: it overwrites nobody, and is cloned"):
        lose_both(alpha, beta)
        on_disk(alpha, db.EMPTY)
        alpha.start()
        db.expect_no_primary(alpha, "restored or emptied")
        beta.start()
        db.expect_protected(beta)

    with db.step("the log that the replica needs is gone: it is cloned, and is not ready meanwhile"):
        kept = db.rows(alpha)
        alpha.crash()
        db.await_in_sync(beta)
        db.discard_log(beta)
        with slow_links(beta):
            alpha.start()
            beta.wait_until_succeeds("hotspare metrics | grep '^hotspare_replica_clone_ratio{'", timeout=TIMEOUT)
            await_status(beta, "default on alpha: cloning")
            t.assertIn("not in sync", beta.fail("hotspare switchover --to alpha"))
            alpha.crash()

    with db.step("the clone is interrupted: the old data is still there, and the clone is repeated"):
        beta.crash()
        alpha.start()
        alpha.wait_until_succeeds(db.IS_READ_ONLY, timeout=TIMEOUT)
        db.expect_no_primary(alpha, "the latest writes are on beta")
        t.assertLessEqual(kept, db.rows(alpha))
        beta.start()
        db.expect_protected(beta)
        db.switch_to(alpha)


def changing_set(db: Database) -> None:
    """Ends with either node as the primary."""
    alpha, beta = db.candidates
    until_adding = f"until {db.IS_WAITING}; do :; done"
    with db.step("the adapter is killed while it drops and while it adds a replica"):
        alpha.succeed("systemctl kill -s STOP cluster-promote")
        db.cut_replication(beta)
        db.await_blocked_write(alpha)
        alpha.succeed("systemctl kill --kill-whom=main -s KILL cluster-promote")
        db.await_in_sync(alpha)
        db.expect_primary(alpha)
        db.restore_replication(beta)
        alpha.succeed(f"{until_adding}; systemctl kill --kill-whom=main -s KILL cluster-promote", timeout=TIMEOUT)
        db.expect_protected(alpha)

    with db.step("the primary dies while it adds a replica: the replica takes over only if it has every commit"):
        db.cut_replication(beta)
        db.await_in_sync(alpha)
        db.expect_primary(alpha)
        db.restore_replication(beta)
        alpha.succeed(f"{until_adding}; systemctl kill -s STOP cluster-promote", timeout=TIMEOUT)
        alpha.crash()
        beta.wait_until_succeeds("systemctl is-active cluster-primary.target || (hotspare status || true) | grep 'is not running'", timeout=TIMEOUT)
        alpha.start()
        db.await_commits()
        db.expect_protected(db.primary())


def exhaust_connections(db: Database, client: str, count: int) -> None:
    """Opens idle sessions on the primary with the command `client`."""
    alpha = db.candidates[0]
    db.expect_protected(alpha)
    term = alpha.succeed("hotspare-lease show default")
    alpha.succeed(f"systemd-run -q --unit=idle sh -c 'for n in $(seq {count}); do sleep infinity | {client} & sleep 0.3; done; wait'")
    await_status(alpha, "all connections are in use")
    db.await_commits()
    alpha.succeed("systemctl stop idle")
    alpha.wait_until_succeeds("hotspare status", timeout=TIMEOUT)
    t.assertEqual(alpha.succeed("hotspare-lease show default"), term)


def full_disks(db: Database, extend_log: Callable[[Nspawn], object] = lambda _: None) -> None:
    """Creates the cluster, and ends with beta as the primary. `extend_log` uses up a log that is allocated in advance."""
    alpha, beta = db.candidates
    ballast = {node: f"{db.confine_data(node)}/ballast" for node in db.candidates}
    db.create(alpha)
    db.set_up()
    for full, primary in ((beta, alpha), (alpha, beta)):
        with db.step(f"the disk of {full.name} is full: {primary.name} serves"):
            db.expect_protected(alpha)
            t.assertIn("No space left", full.fail(f"cat /dev/zero 2>&1 > {ballast[full]}"))
            extend_log(alpha)
            await_status(primary, "is full")
            db.expect_primary(primary)
            full.succeed(f"rm {ballast[full]}")
            primary.wait_until_succeeds("hotspare status", timeout=2 * TIMEOUT)
    db.expect_protected(beta)


def adopt_in_strict_mode(db: Database, plan: str = "alpha is already a replica") -> None:
    """Creates the cluster from an existing pair, with beta as the primary."""
    alpha, beta = db.candidates
    with db.step("setup adopts an existing replica"):
        db.create(beta)
        db.make_replica(alpha, beta)
        t.assertIn(plan, db.set_up("--strict"))
        db.expect_protected(beta)
        t.assertIn(0, db.rows(alpha))

    with db.step("the standby is lost: no write completes, and status is DOWN"):
        db.cut_replication(alpha)
        db.await_in_sync(beta)
        await_status(beta, "writes wait in strict mode")
        db.await_blocked_write(beta)
        db.assert_has_all(alpha)
        db.restore_replication(alpha)
        db.expect_protected(beta)

    with db.step("the primary dies and loses its disk: the standby takes over, and writes wait for the clone"):
        beta.crash()
        db.await_in_sync(alpha)
        db.await_blocked_write(alpha)
        on_disk(beta, db.EMPTY)
        beta.start()
        db.expect_protected(alpha)


def release(db: Database, primary: Nspawn) -> None:
    with db.step("without `replica`, the last primary is released as a standalone server"):
        t.assertIn("has a replica", primary.fail("hotspare dissolve --yes"))
        t.assertIn("it is the replica of a group", primary.fail(f"hotspare-database release {db.UNIT}"))
        generation = json.loads(primary.succeed("hotspare-lease in-sync default --json"))["generation"]
        primary.succeed("hotspare pause", "systemctl start cluster-standby.target")
        primary.wait_until_fails("test -e /run/hotspare-gate/default.kdl")
        primary.succeed(f"sed -i 's/^    replica .*/    removed-data \"{generation}\"/' {CONFIG}")
        primary.succeed(f"sed -i 's/^    candidates .*/    candidates \"{primary.name}\"/' {CONFIG}")
        primary.succeed(f"hotspare push --yes; hotspare-database release {db.UNIT}; hotspare resume")
        primary.wait_until_succeeds("systemctl is-active cluster-primary.target", timeout=TIMEOUT)
        primary.succeed(db.WRITE, timeout=TIMEOUT)
        db.assert_has_all(primary)
        t.assertIn(f"only {primary.name} has it", primary.fail(f"hotspare add-node {db.client.name} --yes 2>&1"))


def await_recovery(db: Database, crashes: Counter[str]) -> None:
    """Waits until the status is OK. A backoff of 60 s must end by itself. It doubles with each further failure, so a longer
    one must be explained by the node's injected `crashes`, and is then ended as an operator would."""
    deadline = time.monotonic() + 180
    while (status := db.nodes[0].execute("hotspare status"))[0] != 0:
        assert time.monotonic() < deadline, status[1]
        for node in db.candidates:
            backoff = re.search(r"standby: backing off for another (\d+) s", node.execute("hotspare status -v")[1])
            if backoff and int(backoff[1]) > 61:
                t.assertLessEqual(int(backoff[1]), 30 * 2 ** crashes[node.name] + 1, f"{node.name} has failed more often than it was made to")
                db.log.info(f"ending the backoff of {node.name} ({backoff[1]} s)")
                node.execute(f"hotspare switchover --to {node.name}", timeout=TIMEOUT)  # refused while it is not in sync
        time.sleep(1)
    db.await_commits()


def random_faults(db: Database) -> None:
    """Injects overlapping faults for MINUTES minutes. SEED in the environment repeats a sequence."""
    seed = int(os.environ.get("SEED") or random.randrange(10**6))
    choice, log = random.Random(seed), db.log
    log.info(f"seed {seed}")

    def run(command: str) -> Callable[[Nspawn], object]:
        """Returns a fault that does nothing where its unit is not running."""
        return lambda node: node.execute(command, timeout=60)

    faults: dict[str, Callable[[Nspawn], object]] = {
        "power cut": lambda node: node.crash(),
        "partition": lambda node: node.block(),
        "replication cut": db.cut_replication,
        "database crash": run(f"systemctl kill -s KILL {db.UNIT}"),
        "database restart": run(f"systemctl restart --no-block {db.UNIT}"),
        "adapter crash": run("systemctl kill -s KILL cluster-promote cluster-follow"),
        "lease client crash": run("systemctl kill -s KILL hotspare-leased"),
        "switchover": run("systemd-run -q --no-block hotspare switchover"),
    }
    for node in db.candidates:
        node.succeed("sync -f /etc")  # the test's own files must survive a power cut
    end = time.monotonic() + 60 * float(os.environ.get("MINUTES") or 3)
    crashes: Counter[str] = Counter()
    while time.monotonic() < end:
        applied = []
        for _ in range(choice.randint(1, 3)):
            name, node = choice.choice(sorted(faults)), choice.choice(db.candidates)
            if node.process:
                faults[name](node)
                applied.append(f"{name} on {node.name}")
                crashes[node.name] += name in ("database crash", "database restart", "adapter crash")
            time.sleep(choice.uniform(0, 5))
        with db.step(", ".join(applied)):
            for node in db.candidates:
                node.start()
                node.unblock()
                node.execute("nft delete table inet cut")
            for node in db.candidates:  # a switchover or restart may still be on its way
                node.wait_until_fails(f"pgrep -fx '[^ ]*hotspare switchover' || systemctl list-jobs --no-legend | grep {db.UNIT}", timeout=180)
            await_recovery(db, crashes)
            primary = db.primary()
            db.expect_protected(primary)
            log.info(f"{db.assert_has_all(primary)} commits checked on {primary.name}")
