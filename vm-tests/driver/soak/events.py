"""Everyday events, each done as the manual says."""

from __future__ import annotations

import itertools
import random
import re
import time
from collections.abc import Callable, Iterator

from machine import until
from nspawn import Nspawn
from torture import HARMLESS_JOBS

from soak import bounds
from soak.oracle import complaints, missing_writes
from soak.services import is_answered
from soak.site import ADDRESSES, CONFIG, SETUP, Site

BACKUP = "/var/lib/backup.img"
REPLICATED = ("default", "store")
QUERIES = ["status -v", "health", "events", "metrics", "check", "config list", "voters", "explain timing", "what-if lost beta", "timeline store", "drift"]


class Events:
    def __init__(self, site: Site, seed: int) -> None:
        self.site = site
        self.rng = random.Random(seed)
        self.off: Nspawn | None = None
        self.interrupts = False
        self.sizes = itertools.count(336, 16)

    def deal(self) -> Iterator[Callable[[], None]]:
        """Deals from a shuffled deck, so that a short run still sees most kinds."""
        deck = [self.switchover, self.push, self.interrupted, self.while_off] * 2
        deck += [self.maintenance, self.reboot, self.power_cut, self.blackout, self.partition, self.outage, self.pause, self.pin]
        deck += [self.crash, self.edit_file, self.rotate_key, self.verify, self.backup, self.drill, self.revert_voter]
        deck += [self.job, self.query, self.restart_service] * 2
        deck += [self.replace_disk, self.rehearse, self.grow, self.restore, self.stall, self.shutdown]
        deck += [self.failing_probe, self.hang, self.broken_standby, self.typo, self.full_volume, self.dead_proxy]
        rare = self.rng.sample([self.replace_candidate, self.replace_witness, self.move_vote], 3)
        rounds = (self.rng.sample([*deck, event], len(deck) + 1) for event in itertools.cycle(rare))
        return itertools.chain([self.upgrade, self.use_new_features], itertools.chain.from_iterable(rounds))

    def _any(self, nodes: list[Nspawn], *without: Nspawn) -> Nspawn:
        return self.rng.choice([node for node in nodes if node not in (self.off, *without)])

    def _victim(self, nodes: list[Nspawn], limit: float = bounds.SWITCHOVER) -> Nspawn:
        """Chooses a node whose groups may be interrupted, and whose replicas may be lost."""
        node = self._any(nodes)
        node.log("is the victim")
        self.site.allowed.interrupt([group for group in ADDRESSES if node in self.site.holders(group)], limit)
        if node in self.site.candidates:
            self.site.allowed.delay(REPLICATED, bounds.LOST_REPLICA)
        return node

    def _disturb(self, group: str, limit: float = bounds.SWITCHOVER) -> Nspawn:
        """Allows an interruption of the group, and returns its primary."""
        self.site.allowed.interrupt([group], limit)
        return self.site.holders(group)[0]

    def _group(self) -> tuple[str, Nspawn]:
        group = self.rng.choice(list(ADDRESSES))
        return group, self._disturb(group)

    def _run(self, node: Nspawn, words: str) -> bool:
        """Runs a command, which may fail only by naming the node that is off. Returns whether it succeeded."""
        if self.interrupts:
            self.interrupts = False
            is_rollout = words.startswith(("push", "rotate-key", "replace-node", "voters"))
            wait = "until grep -q ': applied' /run/said || ! kill -0 $!; do sleep 0.05; done" if is_rollout else f"sleep {self.rng.random():.2f}"
            node.execute(f"set +e; : > /run/said; timeout -s INT 200 hotspare {words} &> /run/said & {wait}; kill -ALRM $!; wait")
            time.sleep(3)
        node.log(f"hotspare {words}")
        status, output = node.execute(f"hotspare {words} 2>&1", timeout=240)
        assert status == 0 or (self.off and self.off.name in output), f"`hotspare {words}` on {node.name} exits with {status}: {output}"
        return status == 0

    def _boot(self, *nodes: Nspawn) -> None:
        for node in nodes:
            node.start()
        for node in (*self.site.nodes, self.site.spare):
            node.succeed("ip neigh flush all")  # a container gets a new MAC address at each boot

    def upgrade(self) -> None:
        assert self.site.release, "the cluster already runs the version under test"
        self.site.allowed.delay(REPLICATED, bounds.LOST_REPLICA)
        for node in sorted(self.rng.sample(self.site.nodes, 3), key=lambda it: it in self.site.holders("store")):
            self.site.release.upgrade(node)
            self.site.await_service()

    def use_new_features(self) -> None:
        self._disturb("store")
        node = self.site.nodes[0]
        settings = 'sync-path "/etc/ledger.conf"; probe "http" "http://127.0.0.1:9001/"'
        node.succeed(f"sed -i -e /sync-path/d -e '/unit.*ledger/a {settings}' {CONFIG}")
        self._run(node, "push")
        self._run(node, f"drift --group store --copy-from {self.site.holders('store')[0].name} --yes")
        node.succeed(f"{SETUP} --group web --address {ADDRESSES['web']}/24 --check nginx.service")
        status = node.execute("hotspare status")[1]
        self.site.add_client("web", 80)
        assert "config sync" not in status, status

    def job(self) -> None:
        node, job = self._any(self.site.candidates), self.rng.choice([*HARMLESS_JOBS, "restart hotspare-replicate@store"])
        self.site.allowed.delay(["store"], bounds.LOST_REPLICA)
        node.log(f"systemctl {job}")
        node.succeed(f"systemctl {job.replace('--no-block', '')}")

    def query(self) -> None:
        for words in self.rng.sample(QUERIES, 4):
            self._run(self._any(self.site.candidates), words)

    def restart_service(self) -> None:
        self._disturb("store", bounds.START).succeed("systemctl restart ledger")

    def rehearse(self) -> None:
        self._run(self._any(self.site.candidates), f"rehearse {self._group()[0]}")

    def replace_disk(self) -> None:
        standby = self.site.standby("store")
        self.site.allowed.delay(["store"], bounds.LOST_REPLICA)
        self.interrupts = self.rng.random() < 0.5
        self._run(self._any(self.site.nodes), f"volume replace-disk store {standby.name} --overwrite --yes")

    def grow(self) -> None:
        """A container's device gets its new size only at a switchover."""
        self._disturb("store")
        node, words = self._any(self.site.nodes), f"volume grow store --size {next(self.sizes)}M"
        output = node.fail(f"hotspare {words} 2>&1")
        assert "at the next switchover" in output, output
        self._run(self._any(self.site.candidates), "switchover store")
        self._run(node, words)

    def _replace(self, node: Nspawn, options: str = "") -> None:
        node.crash()
        self.site.reinstall(node)
        self._boot(node)
        node.wait_for_unit("ssh.service")
        self.site.await_service()
        self.interrupts = self.rng.random() < 0.5
        self._run(self._any(self.site.nodes, node), f"replace-node {node.name} {options}")
        self.site.reinstalled = None

    def replace_candidate(self) -> None:
        node = self._victim(self.site.candidates, bounds.FAILOVER)
        self._replace(node, f"--copy-from {self._any(self.site.candidates, node).name}")

    def replace_witness(self) -> None:
        self._replace(self.site.nodes[2])

    def move_vote(self) -> None:
        site = self.site
        self.interrupts = self.rng.random() < 0.5
        self._run(self._any(site.nodes), f"voters alpha beta {site.spare.name}")
        site.nodes[2], site.spare = site.spare, site.nodes[2]
        site.spare.fail(f"test -e {CONFIG}", "systemctl list-units --plain --no-legend 'hotspare*.service' 'hotspare*.path' | grep .")

    def switchover(self) -> None:
        group, primary = self._group()
        target = next(node for node in self.site.candidates if node is not primary)
        self._run(self._any(self.site.nodes), f"switchover {group} --to {target.name}")

    def maintenance(self) -> None:
        node = self._victim(self.site.candidates)
        self._run(node, "out")
        node.shutdown()
        self._boot(node)
        node.wait_for_unit("hotspare-leased.service")
        self._run(node, "back")

    def reboot(self) -> None:
        node = self._victim(self.site.nodes)
        node.shutdown()
        self._boot(node)

    def power_cut(self) -> None:
        node = self._victim(self.site.nodes, bounds.FAILOVER)
        node.crash()
        self.site.await_service()
        self._boot(node)

    def blackout(self) -> None:
        with self.site.allowed.unservable(ADDRESSES, then=bounds.COLD_START):
            for node in self.site.nodes:
                node.crash()
            self._boot(*self.rng.sample(self.site.nodes, 3))

    def shutdown(self) -> None:
        """All nodes shut down, together or seconds apart. As on one machine, the stop finishes and closed files survive."""
        self.site.holders("store")[0].succeed(
            "touch /run/ledger-stops-slowly; cd /srv/store; rm -f state upload*; sync -f .; for n in {1..20}; do echo content > upload$n; done"
        )
        interval = self.rng.choice([0, self.rng.uniform(1, 4)])
        with self.site.allowed.unservable(ADDRESSES, then=bounds.COLD_START):
            for node in self.rng.sample(self.site.nodes, 3):
                node.execute("systemctl --no-block poweroff")
                time.sleep(interval)
            for node in self.site.nodes:
                node.wait_for_shutdown(90)
            self._boot(*self.rng.sample(self.site.nodes, 3))
        self.site.await_service()
        words = self.site.holders("store")[0].execute("cat /srv/store/{upload*,state}")[1].split()
        assert words.count("content") == 20, f"{words.count('content')} of 20 closed files have survived"
        assert "saved" in words, "the ledger did not finish its stop"

    def partition(self) -> None:
        node = self._victim(self.site.nodes, bounds.FAILOVER)
        node.block()
        time.sleep(self.rng.uniform(1, 3) * bounds.BUDGET)
        self.site.await_service()
        node.unblock()
        self._clear_near_misses()

    def _cut_off(self, nodes: list[Nspawn], seconds: float, then: float) -> None:
        """Interrupts the network in a way that the connections of a suspended group survive."""
        with self.site.clients["store"].connect() as connection:
            with self.site.allowed.unservable(ADDRESSES, then):
                for node in nodes:
                    node.block()
                time.sleep(seconds)
                for node in self.rng.sample(nodes, len(nodes)):
                    node.unblock()
            self._clear_near_misses()
            assert is_answered(connection, 0), f"a connection to store did not survive {seconds:.1f} s without a network"

    def outage(self) -> None:
        self._cut_off(self.site.nodes, self.rng.uniform(1, 4) * bounds.BUDGET, then=bounds.REGAINED_QUORUM)

    def stall(self) -> None:
        self._cut_off(self.site.holders("store"), bounds.BUDGET / 2, then=bounds.FAILOVER)

    def _clear_near_misses(self) -> None:
        """A short network outage is rightly reported for a day."""
        time.sleep(2)
        self.site.await_service()
        for node in self.site.candidates:
            if f"on {node.name}: its lease went unrenewed" in str(complaints(node)):
                node.log("clears a near miss")
                node.succeed("systemctl restart hotspare-leased")

    def pause(self) -> None:
        self._run(self._any(self.site.candidates), "pause")
        self.switchover()
        self._run(self._any(self.site.candidates), "resume")

    def pin(self) -> None:
        self._run(self._any(self.site.candidates), "pause --pin")
        seconds = 2.5 * bounds.BUDGET
        absent = [self._victim(self.site.candidates, seconds + bounds.FAILOVER), self.site.nodes[2]]
        for node in absent:
            node.block()
        time.sleep(seconds)
        for node in absent:
            node.unblock()
        time.sleep(3)
        self._run(self._any(self.site.candidates), "resume")

    def crash(self) -> None:
        self._disturb("store", bounds.CRASH).succeed("systemctl kill --kill-whom=main -s KILL ledger")

    def hang(self) -> None:
        """The ledger deadlocks, while the probe of another member keeps passing."""
        self._disturb("store", bounds.HANG).succeed("systemctl kill --kill-whom=main -s USR1 ledger")

    def failing_probe(self) -> None:
        primary = self._disturb("store")
        standby = self.site.standby("store")
        primary.succeed("touch /run/front-broken")
        try:
            standby.wait_until_succeeds(f"ip address | grep -F {ADDRESSES['store']}/", timeout=bounds.FAILED_PROBE)
        finally:
            primary.succeed("rm /run/front-broken")

    def dead_proxy(self) -> None:
        """nginx stops on one node, and soon afterwards on the other. No hold-down may keep the address there."""
        for _ in self.site.candidates:
            primary = self._disturb("web", bounds.FAILED_CHECK)
            primary.succeed("systemctl stop nginx")
            try:
                self.site.await_service()
            finally:
                primary.succeed("systemctl start nginx")

    def broken_standby(self) -> None:
        """The ledger fails once, and cannot start on the standby for a reason that no check can see."""
        standby = self.site.standby("store")
        standby.succeed("touch /run/ledger-broken")
        try:
            self._disturb("store", bounds.BROKEN_STANDBY).succeed("systemctl kill --kill-whom=main -s USR2 ledger")
            self.site.await_service()
        finally:
            standby.succeed("rm /run/ledger-broken")

    def typo(self) -> None:
        """A typo fails on both candidates, and is then corrected on either one. Only spreading that needs a command."""
        primary = self.site.holders("store")[0]
        standby = self.site.standby("store")
        corrected = self._any(self.site.candidates)
        has_failed = f"journalctl -u ledger --since @{time.time():.0f} | grep 'invalid setting'"
        self._edit(primary, "typo")
        try:
            with self.site.allowed.unservable(["store"], then=bounds.REPAIR):
                try:
                    primary.execute("systemctl restart ledger")
                    standby.wait_until_succeeds(has_failed, timeout=bounds.REPAIR)
                    time.sleep(self.rng.uniform(0, 30))
                finally:
                    corrected.succeed("echo corrected > /etc/ledger.conf")
            self.site.await_service()
        finally:  # a surprise must not spoil the later events
            self._run(corrected, f"drift --group store --copy-from {corrected.name} /etc/ledger.conf --yes")
        self._await_copy("corrected")

    def full_volume(self) -> None:
        """The ledger keeps crashing on a full volume, which no move can help."""
        primary = self.site.holders("store")[0]
        standby = self.site.standby("store")
        has_failed = f"journalctl -u ledger --since @{time.time():.0f} | grep 'No space left'"
        with self.site.allowed.unservable(["store"], then=bounds.REPAIR):
            primary.succeed("fallocate -l $(($(df -k --output=avail /srv/store | tail -1) - 2048))K /srv/store/filler")
            primary.wait_until_succeeds(f"{has_failed} || cat /dev/zero >> /srv/store/filler", timeout=30)
            time.sleep(25)  # twice as long as it takes to recognise a crash loop
            is_freed = until(lambda: any(node.execute("rm /srv/store/filler")[0] == 0 for node in self.site.candidates) or None, bounds.REPAIR)
            assert is_freed, "the full volume is mounted nowhere"
        self.site.await_service()
        assert ("store", standby) not in self.site.were_active, "a full volume has moved the group"

    def _await_copy(self, text: str) -> None:
        for node in self.site.candidates:
            node.wait_until_succeeds(f"grep {text} /etc/ledger.conf", timeout=30)

    def _edit(self, node: Nspawn, text: str) -> None:
        node.succeed(f"echo {text} > /etc/ledger.conf")
        self._await_copy(text)

    def edit_file(self) -> None:
        self._edit(self.site.holders("store")[0], str(self.rng.getrandbits(32)))

    def push(self) -> None:
        node = self._any(self.site.nodes)
        line = f'    address "192.0.2.{self.rng.choice((110, 111))}/24" interface="eth1"\n'
        text = node.succeed(f"cat {CONFIG}")
        node.copy_text(CONFIG, text.replace(line, "") if line in text else re.sub(r'(?ms)^group "?web\b.*?(?=^})', rf"\g<0>{line}", text))
        self._run(node, "push")
        if not self.off and self.rng.random() < 0.3:
            self._run(self._any(self.site.nodes), "config rollback")

    def rotate_key(self) -> None:
        self._run(self._any(self.site.nodes), f"rotate-key {self._victim(self.site.nodes).name}")

    def verify(self) -> None:
        self._run(self.site.holders("store")[0], "volume verify store")

    def backup(self) -> None:
        node = self._any(self.site.candidates)
        acknowledged = self.site.acknowledged()
        if self._run(node, f"volume backup store --to {BACKUP}"):
            node.succeed(f"mount -o loop,nouuid {BACKUP} /mnt")
            try:
                missing = missing_writes(acknowledged, node, "/mnt")
            finally:
                node.succeed("umount /mnt")
            assert not missing, f"the backup lacks {len(missing)} acknowledged writes"

    def restore(self) -> None:
        """A backup brings back a deleted log, in which the oracle then looks for all earlier writes."""
        node = self._any(self.site.candidates)
        acknowledged = self.site.acknowledged()
        self._run(node, f"volume backup store --to {BACKUP}")
        self._disturb("store", bounds.RESTORE).succeed("rm /srv/store/log")
        self._run(node, f"volume restore store --from {BACKUP} --yes")
        self.site.discarded |= self.site.acknowledged() - acknowledged
        node.succeed("rm /var/lib/hotspare-volumes/store.before-restore")

    def drill(self) -> None:
        group, primary = self._group()
        kind = self.rng.choice(["switchover", "link", "daemon"])
        if kind == "link":
            self._victim([primary])
        self._run(self._any(self.site.nodes, primary), f"drill {kind} {group} --yes")

    def revert_voter(self) -> None:
        witness = self.site.nodes[2]
        witness.succeed("cp -aT /var/lib/hotspare-arbiter /root/snapshot")
        self.switchover()
        witness.succeed("systemctl stop hotspare-arbiter; cp -aT /root/snapshot /var/lib/hotspare-arbiter")
        witness.crash()
        self._boot(witness)

    def interrupted(self) -> None:
        self.interrupts = True
        self.rng.choice([self.switchover, self.maintenance, self.push, self.rotate_key, self.rotate_key, self.verify, self.backup])()

    def while_off(self) -> None:
        self.off = node = self._victim(self.site.nodes)
        node.shutdown()
        try:
            self.site.await_service()
            self.rng.choice([self.push, self.switchover, self.backup])()
        finally:
            self.off = None
            self._boot(node)
