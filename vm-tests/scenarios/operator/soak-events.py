# The soak's events that KINDS names end in no surprise on a new cluster, and its oracle notices each kind of surprise.
# lab-packages: openssh-server rsync xfsprogs libnbd-bin fuse3 postgresql-17
# lab-spares: cloud
# lab-slow: yes
import os

from soak.bounds import BUDGET
from soak.events import Events
from soak.oracle import Oracle
from soak.runner import play
from soak.site import ADDRESSES, Site

SEED = int(os.environ.get("SEED") or 1)
KINDS = (os.environ.get("KINDS") or "outage restore failing_probe hang dead_proxy broken_standby typo full_volume shutdown").split()

site = Site([alpha, beta, witness], cloud, client)
try:
    events = Events(site, SEED)
    oracle = Oracle(site)
    surprises = play(oracle, [getattr(events, kind) for kind in ("use_new_features", *KINDS)], log)

    with subtest("the oracle notices each kind of surprise"):
        oracle.begin()
        alpha.succeed("hotspare switchover web; systemd-run -q --unit=broken false; seq 300 | systemd-cat -p warning")
        site.standby("web").succeed(f"ip address add {ADDRESSES['web']} dev lo; sleep 1; ip address del {ADDRESSES['web']}/32 dev lo")
        site.standby("store").succeed("""systemd-run -q --wait bash -c 'exec -a "ledger: escaped" sleep 2'""")
        site.holders("store")[0].succeed(
            "truncate -s 0 /srv/store/log; hotspare pause",
            f"systemctl kill -s STOP ledger; sleep {BUDGET + 1}; systemctl kill -s CONT ledger",
        )
        noticed = str(oracle.judge(seconds=0))
        for text in ("web was disturbed", "broken.service", "the journal has", "writes are missing", "paused"):
            t.assertIn(text, noticed)
        for text in ("web was active twice", "store was active twice", "store did not answer"):
            t.assertIn(text, noticed)
finally:
    site.is_over.set()
t.assertEqual(surprises, [])
