# A node on which a unit of the role could not be started (it is masked, not installed, or a power cut has left its file empty) could have the role, and
# nothing would run: it is not ready, says why, and is not chosen, not even when nobody else is left.
start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")
FILE = "/etc/systemd/system/nginx.service"


def is_not_ready(after: str) -> None:
    beta.succeed(after)
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'off: nginx.service could not be started here'")
    alpha.wait_until_succeeds("(hotspare status -v || true) | sed -n '/^default /,/^$/p' | grep 'beta (not ready)'")


with subtest("masked, and not any more"):
    is_not_ready("systemctl mask nginx")
    assert "no other candidate is eligible" in alpha.fail("hotspare switchover 2>&1")
    beta.succeed("systemctl unmask nginx")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")

with subtest("removed, and installed again"):
    is_not_ready("mv /usr/lib/systemd/system/nginx.service /etc/init.d/nginx /root; systemctl daemon-reload")
    beta.succeed("mv /root/nginx.service /usr/lib/systemd/system; mv /root/nginx /etc/init.d; systemctl daemon-reload")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")

with subtest("empty, as after a power cut, and nobody else is left: nobody leads, and the node that could says why"):
    is_not_ready(f"touch {FILE}; systemctl daemon-reload")
    alpha.crash()
    beta.wait_until_succeeds("(hotspare status -v || true) | sed -n '/^default /,/^$/p' | grep 'primary     none'")
    beta.fail("systemctl is-active cluster-lease.service cluster-primary.target")

with subtest("mended, it leads"):
    beta.succeed(f"rm {FILE}; systemctl daemon-reload")
    t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "beta")
