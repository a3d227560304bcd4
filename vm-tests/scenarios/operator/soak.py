# One cluster lives through EVENTS random everyday events from SEED, and none may end in a surprise.
# lab-packages: openssh-server rsync xfsprogs libnbd-bin fuse3 postgresql-17
# lab-spares: cloud
# lab-release: 0.5.0
# lab-slow: yes
import itertools
import os
import time

from machine import RequestedAssertionFailed
from soak.events import Events
from soak.oracle import Oracle
from soak.site import ADDRESSES, Site

SEED = int(os.environ.get("SEED") or 1)
EVENTS = int(os.environ.get("EVENTS") or 10)

site = Site([alpha, beta, witness], cloud, client)
events = Events(site, SEED)
oracle = Oracle(site)
surprises = []
try:
    alpha.wait_until_succeeds("hotspare status")
    site.await_service()
    for number, event in enumerate(itertools.islice(events.deal(), EVENTS), 1):
        oracle.begin()
        try:
            event()
            found = oracle.judge(events.disturbed)
        except (AssertionError, RequestedAssertionFailed) as error:
            found = [str(error), *oracle.settle(set())]
        log.info(f"seed {SEED}, event {number}, {event.__name__}: {found or 'fine'} after {time.time() - oracle.began:.0f} s")
        surprises += [(number, event.__name__, found)] if found else []
        for node in site.nodes if found else []:
            print(node.succeed(f"journalctl -q -o short-precise -p notice -n 40 --since @{oracle.began:.0f}; systemctl reset-failed"), flush=True)

    with subtest("the oracle notices each kind of surprise"):
        oracle.begin()
        alpha.succeed("hotspare switchover web; systemd-run -q --unit=broken false; seq 300 | systemd-cat -p warning")
        standby = beta if alpha in site.holders("web") else alpha
        standby.succeed(f"ip address add {ADDRESSES['web']} dev lo; sleep 0.5; ip address del {ADDRESSES['web']}/32 dev lo")
        site.holders("store")[0].succeed("truncate -s 0 /srv/store/log; hotspare pause")
        noticed = str(oracle.judge(set(), seconds=0))
        for text in ("web was disturbed", "broken.service", "the journal has", "active twice", "writes are missing", "paused"):
            t.assertIn(text, noticed)
finally:
    site.is_over.set()
t.assertEqual(surprises, [])
