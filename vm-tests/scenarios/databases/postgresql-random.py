# No acknowledged commit is lost under random, overlapping faults. MINUTES and SEED in the environment select the run.
# lab-packages: postgresql-17 openssh-server
# lab-slow: yes
import os
import random
import time

from replicated_postgresql import UNIT, Database, cut_replication

seed = int(os.environ.get("SEED") or random.randrange(10**6))
choice = random.Random(seed)
log.info(f"seed {seed}")
db = Database([alpha, beta, witness], client)
db.create(alpha)
db.set_up()
db.expect_protected(alpha)


def run(command):
    """Returns a fault that does nothing on a machine that is off, or where its unit is not running."""
    return lambda node: node.process and node.execute(command, timeout=60)


FAULTS = {
    "power cut": lambda node: node.crash(),
    "partition": lambda node: node.process and node.block(),
    "replication cut": lambda node: node.process and cut_replication(node),
    "database crash": run(f"systemctl kill -s KILL {UNIT}"),
    "database restart": run(f"systemctl restart --no-block {UNIT}"),
    "adapter crash": run("systemctl kill -s KILL cluster-promote cluster-follow"),
    "lease client crash": run("systemctl kill -s KILL hotspare-leased"),
    "switchover": run("systemd-run -q --no-block hotspare switchover"),
}

end = time.monotonic() + 60 * float(os.environ.get("MINUTES") or 3)
while time.monotonic() < end:
    applied = []
    for _ in range(choice.randint(1, 3)):
        name, node = choice.choice(sorted(FAULTS)), choice.choice(db.candidates)
        FAULTS[name](node)
        applied.append(f"{name} on {node.name}")
        time.sleep(choice.uniform(0, 5))
    for node in db.candidates:
        node.start()
        node.unblock()
        node.execute("nft delete table inet cut")
    db.await_commits()
    alpha.wait_until_succeeds("hotspare status", timeout=180)
    primary = alpha if alpha.execute("hotspare-lease show default")[0] == 0 else beta
    db.expect_protected(primary)
    log.info(f"{', '.join(applied)}: {primary.name} has all {db.assert_has_all(primary)} commits")
