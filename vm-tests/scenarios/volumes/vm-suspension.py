# PostgreSQL on a block device continues after a blackout during which it waited for a flush. If its engine hangs and a
# successor exists, it is killed without a reset and without a lost commit.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; mount "/srv/data" type="ext4"; }; unit "db.service"; outage-budget "2s"
import time

from database import SLOW, Database, leads
from fixtures.hiccups import IS_FROZEN, blackout, protected, undisturbed

db = Database(client, alpha, beta)
start_all()
db.begin()
protected(alpha, beta)
alpha.succeed("touch /run/same-boot")
alpha.succeed("mke2fs -q -t ext4 /dev/vdc; mount -m /dev/vdc /mnt/unused")  # an unrelated disk must not cause a kill


def await_blocked_flush():
    alpha.succeed("systemd-run -q --collect psql -h localhost -U postgres -c checkpoint")
    alpha.wait_until_succeeds(f"{IS_FROZEN} && ps -o stat= -C postgres | grep D", timeout=30)


with subtest("a blackout"):
    with undisturbed(alpha, beta, "db hotspare-volume@data"), blackout(witness, beta, alpha, apart=1):
        await_blocked_flush()
        time.sleep(40)  # longer than the block layer's timeout
    db.nothing_is_lost(alpha, db.commits_go_on())
    alpha.fail("journalctl -k -o cat | grep -E 'I/O error|EXT4-fs (error|warning)'")
    alpha.fail("journalctl -u hotspare-health | grep 'not completing'")

with subtest("the engine hangs on a suspended node that has been replaced"):
    with blackout(alpha):
        await_blocked_flush()
        leads(beta)
        alpha.succeed("systemctl kill -s STOP hotspare-replicate@data")
    alpha.wait_until_fails("pgrep -x postgres || findmnt /srv/data", timeout=SLOW)
    protected(alpha, beta)
    alpha.succeed("test -e /run/same-boot")
    beta.succeed("hotspare switchover", timeout=SLOW)
    db.nothing_is_lost(alpha, db.commits_go_on())
