# Each ordinary edit of the flake takes effect by itself, in every order of the nodes, while services write. So do random edits and rollbacks.
# ORDER=first, last or together selects the order for the edits that cannot be undone. FEATURES="jobs forum" selects the others. EDITS=50 and SEED=1 set the random part.
# lab-packages: libnbd-bin fuse3 e2fsprogs procps rsync
# lab-slow: yes
import os
import random

from fixtures.nixos_edits import Site

ORDERS = ["together", "first", "last"]
STORAGE = {"data", "blank", "media"}
site = Site(testbed, alpha, beta, witness, client)
site.start(frozenset())


def deploy(features, order):
    with subtest(f"{order}: {' '.join('-+'[it in features] + it for it in sorted(features ^ site.features))}"):
        site.deploy(frozenset(features), order)


for added in ({"data", "wiki"}, {"blank"}, {"media"}):
    deploy(site.features | added, os.environ.get("ORDER", "together"))
deploy(site.features - {"wiki"}, "together")
deploy(site.features | {"wiki"}, "together")
base = site.features
for order in ORDERS:
    for feature in os.environ.get("FEATURES", "worker address settings jobs forum upgrade dynamic").split():
        deploy(base | {feature}, order)
        deploy(base, order)

rng = random.Random(int(os.environ.get("SEED", "1")))
optional = ["worker", "address", "settings", "jobs", "wiki", "forum", "upgrade", "dynamic"]
generations = [*site.systems, *(frozenset(STORAGE | set(rng.sample(optional, 4))) for _ in range(6))]
history = [base]
for _ in range(int(os.environ.get("EDITS", "50"))):
    if len(history) > 1 and rng.random() < 0.3:
        history.pop()
    else:
        history.append(rng.choice([it for it in generations if STORAGE <= it and it != history[-1]]))
    deploy(history[-1], rng.choice(ORDERS))
    if rng.random() < 0.2:
        site.roles()[0].succeed("hotspare switchover default")
        site.wait_until_in_effect(30)
