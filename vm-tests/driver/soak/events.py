"""Everyday events, each done as the manual says."""

from __future__ import annotations

import itertools
import random
import re
import time
from collections.abc import Callable, Iterator

from nspawn import Nspawn
from torture import HARMLESS_JOBS

from soak.oracle import complaints
from soak.site import ADDRESSES, CONFIG, SETUP, Site

QUERIES = ["status -v", "health", "events", "metrics", "check", "config list", "voters", "explain timing", "what-if lost beta", "timeline store", "drift"]


class Events:
    def __init__(self, site: Site, seed: int) -> None:
        self.site = site
        self.rng = random.Random(seed)
        self.disturbed: set[str] = set()
        self.off: Nspawn | None = None
        self.interrupts = False
        self.sizes = itertools.count(336, 16)

    def deal(self) -> Iterator[Callable[[], None]]:
        """Deals from a shuffled deck, so that a short run still sees most kinds."""
        deck = [self.switchover, self.push, self.interrupted, self.while_off] * 2
        deck += [self.maintenance, self.reboot, self.power_cut, self.blackout, self.partition, self.outage, self.pause, self.pin]
        deck += [self.crash, self.edit_file, self.rotate_key, self.verify, self.backup, self.drill, self.revert_voter]
        deck += [self.job, self.query, self.restart_service] * 2
        deck += [self.replace_disk, self.rehearse, self.grow]
        rare = self.rng.sample([self.replace_candidate, self.replace_witness, self.move_vote], 3)
        rounds = (self.rng.sample([*deck, event], len(deck) + 1) for event in itertools.cycle(rare))
        for event in itertools.chain([self.upgrade, self.use_new_features], itertools.chain.from_iterable(rounds)):
            self.disturbed = set()
            yield event

    def _any(self, nodes: list[Nspawn], *without: Nspawn) -> Nspawn:
        return self.rng.choice([node for node in nodes if node not in (self.off, *without)])

    def _victim(self, nodes: list[Nspawn]) -> Nspawn:
        node = self._any(nodes)
        node.log("is the victim")
        self.disturbed |= {group for group in ADDRESSES if node in self.site.holders(group)}
        return node

    def _group(self) -> tuple[str, Nspawn]:
        group = self.rng.choice(list(ADDRESSES))
        self.disturbed.add(group)
        return group, self.site.holders(group)[0]

    def _run(self, node: Nspawn, words: str) -> None:
        """Runs a command, which may fail only by naming the node that is off."""
        if self.interrupts:
            self.interrupts = False
            is_rollout = words.startswith(("push", "rotate-key", "replace-node", "voters"))
            wait = "until grep -q ': applied' /run/said || ! kill -0 $!; do sleep 0.05; done" if is_rollout else f"sleep {self.rng.random():.2f}"
            node.execute(f"set +e; : > /run/said; timeout -s INT 200 hotspare {words} &> /run/said & {wait}; kill -ALRM $!; wait")
            time.sleep(3)
        node.log(f"hotspare {words}")
        status, output = node.execute(f"hotspare {words} 2>&1", timeout=240)
        assert status == 0 or (self.off and self.off.name in output), f"`hotspare {words}` on {node.name} exits with {status}: {output}"

    def _boot(self, *nodes: Nspawn) -> None:
        for node in nodes:
            node.start()
        for node in (*self.site.nodes, self.site.spare):
            node.succeed("ip neigh flush all")  # a container gets a new MAC address at each boot

    def upgrade(self) -> None:
        for node in sorted(self.rng.sample(self.site.nodes, 3), key=lambda it: it in self.site.holders("store")):
            node.succeed("systemctl reset-failed")  # that release leaves a failed gate after a lost lease
            self.site.release.upgrade(node)
            self.site.await_service()

    def use_new_features(self) -> None:
        self.disturbed.add("store")
        node = self.site.nodes[0]
        node.succeed(f"""sed -i '/unit.*ledger/a on-quorum-loss "suspend"; sync-path "/etc/ledger.conf"' {CONFIG}""")
        self._run(node, "push")
        self._run(node, f"drift --group store --copy-from {self.site.holders('store')[0].name} --yes")
        node.succeed(f"{SETUP} --group web --address {ADDRESSES['web']}/24 --check nginx.service")
        status = node.execute("hotspare status")[1]
        self.site.add_client("web", 80)
        assert "config sync" not in status, status

    def job(self) -> None:
        node, job = self._any(self.site.candidates), self.rng.choice([*HARMLESS_JOBS, "restart hotspare-replicate@store"])
        node.log(f"systemctl {job}")
        node.succeed(f"systemctl {job.replace('--no-block', '')}")

    def query(self) -> None:
        for words in self.rng.sample(QUERIES, 4):
            self._run(self._any(self.site.candidates), words)

    def restart_service(self) -> None:
        self.disturbed.add("store")
        self.site.holders("store")[0].succeed("systemctl restart ledger")

    def rehearse(self) -> None:
        self._run(self._any(self.site.candidates), f"rehearse {self._group()[0]}")

    def replace_disk(self) -> None:
        standby = self._any(self.site.candidates, *self.site.holders("store"))
        self.interrupts = self.rng.random() < 0.5
        self._run(self._any(self.site.nodes), f"volume replace-disk store {standby.name} --overwrite")

    def grow(self) -> None:
        """A container's device gets its new size only at a switchover."""
        self.disturbed.add("store")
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

    def replace_candidate(self) -> None:
        node = self._victim(self.site.candidates)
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
        node = self._victim(self.site.nodes)
        node.crash()
        self.site.await_service()
        self._boot(node)

    def blackout(self) -> None:
        self.disturbed |= set(ADDRESSES)
        for node in self.site.nodes:
            node.crash()
        self._boot(*self.rng.sample(self.site.nodes, 3))

    def partition(self) -> None:
        node = self._victim(self.site.nodes)
        node.block()
        time.sleep(self.rng.uniform(2, 6))
        self.site.await_service()
        node.unblock()
        self._clear_near_misses()

    def outage(self) -> None:
        self.disturbed |= set(ADDRESSES)
        for node in self.site.nodes:
            node.block()
        time.sleep(self.rng.uniform(1, 8))
        for node in self.rng.sample(self.site.nodes, 3):
            node.unblock()
        self._clear_near_misses()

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
        absent = [self._victim(self.site.candidates), self.site.nodes[2]]
        for node in absent:
            node.block()
        time.sleep(5)
        for node in absent:
            node.unblock()
        time.sleep(3)
        self._run(self._any(self.site.candidates), "resume")

    def crash(self) -> None:
        self.disturbed.add("store")
        self.site.holders("store")[0].succeed("systemctl kill --kill-whom=main -s KILL ledger")

    def edit_file(self) -> None:
        mark = self.rng.getrandbits(32)
        self.site.holders("store")[0].succeed(f"echo {mark} > /etc/ledger.conf")
        for node in self.site.candidates:
            node.wait_until_succeeds(f"grep {mark} /etc/ledger.conf", timeout=30)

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
        self._run(self._any(self.site.candidates), "volume backup store --to /var/lib/backup.img")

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
