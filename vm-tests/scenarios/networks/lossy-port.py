# Packet loss on the service network is reported. It moves the group only if the primary alone has it.
# lab-slow: yes
# lab-config: outage-budget "6s"; hold-down "1s"
import time

from fixtures.impairments import lossy_ports

start_all()
alpha.wait_for_unit("cluster-up.service", timeout=90)
alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("loss on both candidates moves nothing"):
    with lossy_ports([alpha, beta], 1, 20):
        witness.wait_until_succeeds("(hotspare status || true) | grep 'heavy packet loss'", timeout=60)
        beta.fail("hotspare status")
        time.sleep(20)  # longer than a handover would take
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    t.assertIn("primary     alpha (epoch 1", alpha.succeed("hotspare status -v"))

with subtest("a primary that alone has loss hands over"), lossy_ports([alpha], 1, 30):
    beta.wait_for_unit("cluster-up.service", timeout=60)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    beta.wait_until_succeeds("(hotspare status || true) | grep 'link 192.0.2.1 to alpha loses about'", timeout=60)
    log.info(beta.fail("hotspare status"))
    t.assertIn("heavy packet loss", beta.fail("hotspare switchover --to alpha"))

with subtest("the repaired node is eligible again"):
    beta.wait_until_succeeds("hotspare status | grep 'runs on beta, and alpha can take over'", timeout=60)
