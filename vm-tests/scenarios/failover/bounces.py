# A node that has reached the failover limit says so, and still takes over when the primary is lost.
# lab-config: moves-per-hour 1
# lab-unhealthy: beta has reached the hourly failover limit
TOO_MANY = "MESSAGE_ID=47d32fcd0e25488f8f8fa2f2745610a2"
start_all()
alpha.wait_for_unit("cluster-primary.target")
alpha.fail(f"journalctl -o cat --no-pager {TOO_MANY} | grep .")
for lost, other in ((alpha, beta), (beta, alpha), (alpha, beta)):
    with subtest(f"{lost.name} is cut off: {other.name} takes over"):
        lost.wait_until_succeeds(f"(hotspare status -v || true) | grep '{other.name} (ready)'")
        lost.block()
        other.wait_for_unit("cluster-primary.target")
        lost.unblock()
        lost.wait_for_unit("cluster-standby.target")
        other.wait_until_succeeds(f"journalctl -o cat --no-pager {TOO_MANY} HOTSPARE_GROUP=default | grep 'within an hour'")

beta.wait_until_succeeds("(hotspare status || true) | grep 'reached the hourly failover limit'")
t.assertEqual(client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who").strip(), "beta")
