# A node that is a candidate by its own file alone gets no lease, says so, and keeps nobody else from it.
# lab-unhealthy: alpha's configuration differs from the others
for node, candidates in ((alpha, '"alpha" "beta"'), (beta, '"beta"'), (witness, '"beta"')):
    with (node.root / "etc/hotspare/cluster.kdl").open("a") as file:
        file.write(f'group "nightly" {{ candidates {candidates}; }}\n')
start_all()
alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[] | select(.name == \"nightly\").quorum'")

with subtest("a majority refuses its bids"):
    alpha.succeed("systemd-run -q --unit=job hotspare-lease hold nightly --timeout 60 -- touch /run/ran")
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-leased | grep 'nightly: failed to acquire the lease'", timeout=20)
    alpha.succeed("systemctl stop job; test ! -e /run/ran")

with subtest("the real candidate gets it"):
    beta.succeed("hotspare-lease hold nightly --timeout 20 -- true")
