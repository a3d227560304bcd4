"""What must hold after every event."""

from __future__ import annotations

import json
import re
import time

from false_alarms import status_alarms
from nspawn import Nspawn

from soak import processes
from soak.bounds import SWITCHOVER, Allowance
from soak.site import CONFIG, Site

SETTLE_SECONDS = 110
# How long a finding may take to clear by itself, before its advice is followed.
PATIENCE_SECONDS = 10
ADVICE = re.compile(r"hotspare (?:config sync|push|resume|switchover \w+|rehearse \w+)")
LASTING = re.compile("has never run the group|takes effect at the next switchover|cluster.kdl differs")
WARNINGS_MAX = 200
USAGE = """for pid in $(pgrep -x 'hotspare-(leased|arbite|replic|footpr)'); do
echo $(</proc/$pid/comm) $(ls /proc/$pid/fd | wc -l) $(awk '/RssAnon/ { print $2 }' /proc/$pid/status); done"""


def status_of(node: Nspawn) -> dict:
    status = json.loads(node.execute("hotspare status --json 2>/dev/null")[1] or "{}")
    return status[0] if isinstance(status, list) else status


def complaints(node: Nspawn) -> list[str]:
    status = status_of(node)
    if "answers" not in status:
        return ["there is no status"]
    failed = node.succeed("systemctl --failed --plain --no-legend").splitlines()
    # A container cannot watch file accesses.
    return [it for it in status_alarms(status) + status["notes"] + failed if not re.search("fanotify is unavailable|waited for a CPU", it)]


def missing_writes(acknowledged: set[int], node: Nspawn, directory: str = "/srv/store") -> set[int]:
    return acknowledged - set(map(int, re.findall(r" (\d+)\n", node.succeed(f"cat {directory}/log"))))


class Oracle:
    def __init__(self, site: Site) -> None:
        self.site = site
        self.baseline: dict[tuple[str, str], tuple[int, int]] = {}
        self.begin()

    def _terms(self) -> dict[str, int]:
        return {group["name"]: group["epoch"] for group in status_of(self.site.nodes[0])["groups"]}

    def begin(self) -> None:
        self.began = time.time()
        self.terms = self._terms()
        self.outages: dict[str, float] = {}
        self.site.allowed = Allowance()
        self.site.were_active.clear()
        self.site.overlaps.clear()

    def settle(self, seconds: float = SETTLE_SECONDS) -> list[str]:
        """Waits until no node complains, and runs each advised command once. Returns the lasting complaints."""
        began = time.monotonic()
        tried: set[str] = set()
        while found := [(node, text) for node in self.site.nodes for text in complaints(node)]:
            waited = time.monotonic() - began
            if waited > seconds:
                break
            is_due = waited > PATIENCE_SECONDS or all(LASTING.search(text) for _, text in found)
            for node, text in found:
                if is_due and (advice := ADVICE.search(text)) and advice[0] not in tried:
                    node.log(f"follows the advice: {text}")
                    if advice[0].endswith("sync"):
                        tried.clear()  # until now, a switchover has met another configuration
                    tried.add(advice[0])
                    self.site.allowed.interrupt(advice[0].split()[-1:], SWITCHOVER)
                    node.execute(advice[0])
                    break
            time.sleep(1)
        return [f"{node.name}: {text}" for node, text in found]

    def judge(self, seconds: float = SETTLE_SECONDS) -> list[str]:
        """Returns the surprises since `begin`."""
        site = self.site
        site.await_service()
        found = self.settle(seconds)
        site.await_service()
        site.database.assert_has_all(site.holders("default")[0])
        if missing := missing_writes(site.acknowledged(), site.holders("store")[0]):
            found.append(f"{len(missing)} acknowledged writes are missing")
        found += [f"{group} was active twice" for group in site.overlaps]
        running = processes.running(site.candidates)
        found += [f"{group} does not run where its address is" for group, nodes in running.items() if nodes != set(site.holders(group))]
        found += self._long_outages()

        interrupted = {group for group, epoch in self._terms().items() if epoch != self.terms.get(group, epoch)}
        interrupted |= {group for group, client in site.clients.items() if max(client.failures, default=0) > site.allowed.began}
        found += [f"{group} was disturbed" for group in interrupted - site.allowed.disturbed]
        if len({node.succeed(f"cat {CONFIG}") for node in site.nodes}) > 1:
            found.append("the configurations differ")
        return found + [f"{node.name}: {text}" for node in site.nodes for text in self._growth(node)]

    def _long_outages(self) -> list[str]:
        site = self.site
        replies = {group: [reply.answered for reply in client.replies] for group, client in site.clients.items()}
        replies["default"] = [commit.time for commit in site.database.commits(site.database.client)]
        self.outages = {group: site.allowed.longest_outage(group, times) for group, times in replies.items()}
        return [
            f"{group} did not answer for {seconds:.1f} s, but the limit is {site.allowed.limit(group)} s"
            for group, seconds in self.outages.items()
            if seconds > site.allowed.limit(group)
        ]

    def _growth(self, node: Nspawn) -> list[str]:
        warnings = int(node.succeed(f"journalctl -q -p warning --since @{self.began:.0f} | wc -l"))
        found = [f"the journal has {warnings} warnings"] if warnings > WARNINGS_MAX else []
        for name, descriptors, kilobytes in re.findall(r"(?m)^(\S+) (\d+) (\d+)$", node.execute(USAGE)[1]):
            first = self.baseline.setdefault((node.name, name), (int(descriptors), int(kilobytes)))
            if int(descriptors) > first[0] + 32 or int(kilobytes) > first[1] + (32 << 10):
                found.append(f"{name} has grown from {first} to {descriptors} descriptors and {kilobytes} KiB")
        return found
