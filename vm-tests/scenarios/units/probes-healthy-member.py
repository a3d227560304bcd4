# A probe fails because one member has failed or hangs, and no node can take over. The healthy member keeps running.
# lab-config: unit "db.service"; probe "http" "http://127.0.0.1/who"
# lab-slow: yes
import time

for node in (alpha, beta):
    (node.root / "etc/systemd/system/db.service").write_text("[Service]\nExecStart=sleep infinity\n")
start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("hotspare status")
beta.crash()
invocation = alpha.get_unit_property("db.service", "InvocationID")


def expect_only_nginx_restarted():
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who", timeout=60)
    alpha.wait_until_succeeds("systemctl is-active cluster-probe-1.service")
    t.assertEqual(alpha.get_unit_property("db.service", "InvocationID"), invocation)
    time.sleep(10)  # the next fault must not count as a slow start
    t.assertNotIn("DOWN", alpha.fail("hotspare status"))


expect_only_nginx_restarted()

with subtest("nginx hangs"):
    alpha.succeed("systemctl kill -s STOP nginx.service")
    expect_only_nginx_restarted()

with subtest("nginx has a typo in its configuration"):
    alpha.fail("echo 'typo;' > /etc/nginx/conf.d/typo.conf; systemctl restart nginx")
    alpha.wait_until_succeeds("(! hotspare status -v) | grep 'cluster-probe-1.service fails.*refused'")
    attempts = "journalctl -o cat -u nginx | grep -c '^Failed to start'"
    alpha.wait_until_succeeds(f"test $({attempts}) -ge {int(alpha.succeed(attempts)) + 3}", timeout=60)
    alpha.succeed("rm /etc/nginx/conf.d/typo.conf; systemctl restart nginx")
    expect_only_nginx_restarted()
