# The lone primary of a manual pair restarts a failed service, warns of a reboot, and resumes after it with one command.
# lab-config: outage-budget "5s"; boot-grace "60s"
# lab-unhealthy: alpha is backing off after its service crashed
from manual_pair import configure, epoch, wait_for_status

SERVES = "curl -sf --max-time 1 http://vip/who | grep -x alpha"
CRASH = "systemctl kill -s KILL nginx.service"

configure(alpha, beta, witness)
for node in (alpha, beta):
    node.start()
for node in (alpha, beta):
    wait_for_status(node, "^OK .*runs on alpha")
    node.succeed("hotspare out --check")

with subtest("the service crashes right after the standby has died"):
    beta.crash()
    alpha.succeed(CRASH)
    alpha.wait_until_succeeds(SERVES)
    t.assertEqual(epoch(alpha), 1)

with subtest("a repair ends the outage in the status before the next restart is due"):
    alpha.succeed(f"echo broken > /etc/nginx/conf.d/broken.conf; {CRASH}")
    alpha.wait_until_succeeds("journalctl -u nginx.service JOB_RESULT=failed -o cat | sed -n 2p | grep .", timeout=60)
    wait_for_status(alpha, "^DOWN")
    alpha.succeed("rm /etc/nginx/conf.d/broken.conf; systemctl restart nginx.service")
    alpha.wait_until_succeeds("(hotspare status || true) | grep '^DEGRADED'", timeout=10)

with subtest("maintenance is refused"):
    t.assertIn("shutting alpha down stops default", alpha.wait_until_fails("hotspare out --check"))
    t.assertNotIn("maintenance ended", alpha.fail("hotspare out 2>&1"))

with subtest("it resumes after a reboot, once that is confirmed"):
    alpha.reboot()
    alpha.wait_for_unit("cluster-standby.target")
    t.assertIn("--yes", alpha.fail("hotspare force --takeover-from beta </dev/null 2>&1"))
    alpha.fail(SERVES)
    alpha.succeed("hotspare force --takeover-from beta --yes")
    alpha.wait_until_succeeds(SERVES)

with subtest("the peer returns as it is, and takes over after the next crash"):
    beta.start()
    wait_for_status(alpha, "^OK .*runs on alpha")
    t.assertEqual(epoch(alpha), 2)
    alpha.succeed(CRASH)
    beta.wait_for_unit("cluster-up.service")
