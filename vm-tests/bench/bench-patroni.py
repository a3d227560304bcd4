# The pause in PostgreSQL's writes is a tenth of Patroni's after a power cut, and shorter than Patroni's in a switchover.
# Both have their default timing and run on the same machines. SAMPLES in the environment repeats each event (default: 5).
# lab-packages: postgresql-17 openssh-server patroni etcd-server python3-etcd
import os
import random
import statistics
import time

from measure.patroni import Patroni, address
from databases.replicated_postgresql import Postgresql

SAMPLES = int(os.environ.get("SAMPLES") or 5)
TARGETS = {"power cut of the primary": 0.1, "power cut of the replica": 0.1, "switchover": 1}

db = Postgresql([alpha, beta, witness], client)


def measure(await_protected, switch_to):
    """Returns the pauses of each event in seconds, and checks every acknowledged commit."""
    pauses = {event: [] for event in TARGETS}
    for event in list(TARGETS) * SAMPLES:
        primary = await_protected()
        replica = beta if primary is alpha else alpha
        db.await_commits()
        time.sleep(random.uniform(5, 15))  # a random phase of Patroni's 10 s loop, after any hold-down
        since = time.monotonic()
        victim = {"power cut of the primary": primary, "power cut of the replica": replica}.get(event)
        if victim:
            victim.crash()
        else:
            switch_to(replica)
        db.await_commits(count=50)
        pauses[event].append(db.longest_pause(since))
        log.info(f"{event}: {pauses[event][-1]:.2f} s")
        db.assert_has_all(primary if victim is replica else replica)
        if victim:
            victim.start()
    await_protected()
    return pauses


def await_hotspare():
    alpha.wait_until_succeeds("hotspare status", timeout=240)
    primary = db.primary()
    db.expect_protected(primary)
    return primary


with subtest("Patroni"):
    for node in db.candidates:
        node.succeed(f"systemctl disable postgresql; systemctl stop {db.UNIT}")
    patroni = Patroni(db.nodes, db.candidates)
    db.create(patroni.await_protected())
    db.start_writer(client, f"{address(alpha)} {address(beta)}")
    theirs = measure(patroni.await_protected, patroni.switch_to)
    client.succeed("systemctl stop writer; rm /root/commits")
    patroni.remove()

with subtest("hotspare"):
    for node in db.candidates:
        node.succeed(f"systemctl enable postgresql; systemctl start {db.UNIT}")
    db.create(alpha)
    db.set_up(settings="moves-per-hour 0")  # the default would stop this many failovers
    ours = measure(await_hotspare, lambda node: node.succeed(f"hotspare switchover --to {node.name}", timeout=120))

print(f"\n| Pause in seconds: median (maximum) of {SAMPLES} | hotspare | Patroni | Ratio | Target |\n|---|---|---|---|---|")
ratios = {event: statistics.median(ours[event]) / statistics.median(theirs[event]) for event in TARGETS}
for event, target in TARGETS.items():
    cells = " | ".join(f"{statistics.median(pauses[event]):.2f} ({max(pauses[event]):.2f})" for pauses in (ours, theirs))
    print(f"| {event.capitalize()} | {cells} | {ratios[event]:.3f} | {target} |", flush=True)
t.assertEqual([event for event, target in TARGETS.items() if ratios[event] > target], [], "these miss their target")
