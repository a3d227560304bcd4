"""Everyday events, each done as the manual says."""

from __future__ import annotations

import random
import re
import time
from collections.abc import Callable, Iterator

from nspawn import Nspawn

from soak.site import ADDRESSES, CONFIG, Site


class Events:
    def __init__(self, site: Site, seed: int) -> None:
        self.site = site
        self.rng = random.Random(seed)
        self.disturbed: set[str] = set()
        self.off: Nspawn | None = None
        self.interrupts = False

    def deal(self) -> Iterator[Callable[[], None]]:
        """Deals from a shuffled deck, so that a short run still sees most kinds."""
        deck = [self.switchover, self.push, self.interrupted, self.while_off] * 2
        deck += [self.maintenance, self.reboot, self.power_cut, self.blackout, self.partition, self.outage, self.pause, self.pin]
        deck += [self.crash, self.edit_file, self.rotate_key, self.verify, self.backup, self.drill, self.revert_voter]
        while True:
            for event in self.rng.sample(deck, len(deck)):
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
            is_rollout = words.startswith(("push", "rotate-key"))
            wait = "until grep -q ': applied' /run/said || ! kill -0 $!; do sleep 0.05; done" if is_rollout else f"sleep {self.rng.random():.2f}"
            node.execute(f"set +e; : > /run/said; timeout -s INT 200 hotspare {words} &> /run/said & {wait}; kill -ALRM $!; wait")
            time.sleep(3)
        node.log(f"hotspare {words}")
        status, output = node.execute(f"hotspare {words} 2>&1", timeout=240)
        assert status == 0 or (self.off and self.off.name in output), f"`hotspare {words}` on {node.name} exits with {status}: {output}"

    def _boot(self, *nodes: Nspawn) -> None:
        for node in nodes:
            node.start()
        for node in self.site.nodes:
            node.succeed("ip neigh flush all")  # a container gets a new MAC address at each boot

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

    def outage(self) -> None:
        self.disturbed |= set(ADDRESSES)
        for node in self.site.nodes:
            node.block()
        time.sleep(self.rng.uniform(1, 8))
        for node in self.rng.sample(self.site.nodes, 3):
            node.unblock()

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
