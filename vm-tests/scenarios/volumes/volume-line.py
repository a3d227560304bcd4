# The line between the copies is cut in silence: `status` says for whom writes wait, and they go on without. It takes small packets only: `doctor`
# says so.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"
import time

from volumes import make_copies, wait_equal, wait_writes

DROP = "nft 'flush ruleset; add table inet lab; add chain inet lab in {{ type filter hook input priority 0; }}; add rule inet lab in {} drop'"

make_copies(alpha, beta)
start_all()
wait_equal(alpha, beta)
wait_writes(alpha)

with subtest("nothing arrives, and nobody hangs up"):
    beta.succeed(DROP.format("meta l4proto tcp"))
    cut = time.monotonic()
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'writes to data have been waiting for the replica on beta for'")
    wait_writes(alpha)
    log.info(f"writes went on after {time.monotonic() - cut:.1f} s")
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'only alpha has all acknowledged'")

with subtest("small packets arrive"):
    beta.succeed(DROP.format("meta length gt 1400"))
    assert "Set the same MTU" in alpha.fail("hotspare doctor", timeout=120)
    wait_writes(alpha)
    beta.succeed("nft flush ruleset")
    wait_equal(alpha, beta, timeout=120)
