# The voters restart one after another, as in `hotspare push` or an upgrade. The primary's next renewal succeeds at the first attempt.
# lab-config: outage-budget "33s"
import json
import time

RENEWAL_MS, RETRY_MS = 4000, 2500  # of a 24 s lease


def remaining_ms():
    return json.loads(alpha.succeed("hotspare status --json"))["groups"][0]["left_ms"]


def await_renewal():
    """Returns the remaining lease directly before and after the next renewal."""
    before = remaining_ms()
    while (after := remaining_ms()) <= before:
        before = after
        time.sleep(0.05)
    return before, after


for node in (alpha, beta, witness):
    # The traffic of a second group would reveal the restarts before the renewal.
    config = node.root / "etc/hotspare/cluster.kdl"
    config.write_text(config.read_text().partition('group "jobs"')[0])
start_all()
alpha.wait_for_unit("cluster-primary.target")
alpha.wait_until_succeeds("hotspare status")

_, full = await_renewal()
for node in (alpha, beta, witness):
    node.succeed("systemctl restart hotspare-arbiter")
lowest, _ = await_renewal()
t.assertLess(full - lowest, RENEWAL_MS + RETRY_MS)
