# One cluster lives through EVENTS random everyday events from SEED, and none may end in a surprise.
# lab-packages: openssh-server rsync xfsprogs libnbd-bin fuse3 postgresql-17
# lab-spares: cloud
# lab-release: 0.7.0
# lab-slow: yes
import itertools
import os

from soak.events import Events
from soak.oracle import Oracle
from soak.runner import play
from soak.site import Site

SEED = int(os.environ.get("SEED") or 1)
EVENTS = int(os.environ.get("EVENTS") or 10)

log.info(f"seed {SEED}")
site = Site([alpha, beta, witness], cloud, client, release="0.7.0")
try:
    surprises = play(Oracle(site), itertools.islice(Events(site, SEED).deal(), EVENTS), log)
finally:
    site.is_over.set()
t.assertEqual(surprises, [], f"seed {SEED}")
