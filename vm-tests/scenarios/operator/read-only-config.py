# With a read-only /etc/hotspare, `push` is refused before it changes anything, and `force` still recovers the cluster.
start_all()
alpha.wait_until_succeeds("hotspare status", timeout=60)
alpha.succeed("sed -i 's/nginx.service/nginx-typo.service/' /etc/hotspare/cluster.kdl")
t.assertIn("nginx-typo.service is not installed", alpha.fail("hotspare apply 2>&1"))
alpha.succeed("mount --bind -o ro /etc/hotspare /etc/hotspare")

with subtest("push is refused"):
    output = alpha.fail("hotspare push 2>&1")
    t.assertIn("read-only file system", output)
    t.assertIn("no changes were made", output)

with subtest("force needs no change of the file, and leaves a refused edit out"):
    beta.crash()
    witness.crash()
    alpha.wait_until_succeeds("hotspare status --json | jq -e 'all(.groups[].voters[]; .name == \"alpha\" or (.answering | not))'")
    alpha.wait_until_succeeds("grep -x 'frozen 1' /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events")
    alpha.succeed("hotspare force --yes --lost beta --lost witness --reason 'the other site is destroyed'")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x alpha", timeout=60)
    alpha.succeed("hotspare force --back beta", """grep 'back "beta"' /var/lib/hotspare-keep/last-good""")
    alpha.fail("grep forced /etc/hotspare/cluster.kdl")

with subtest("a boot keeps the override, and does not try the refused edit"):
    alpha.fail("grep forced /etc/hotspare/last-good")  # only the copy below /var could be written
    alpha.reboot()
    client.wait_until_succeeds("ip neigh flush all; curl -sf --max-time 1 http://vip/who | grep -x alpha", timeout=60)
    alpha.fail("grep typo /run/hotspare-config/active")

with subtest("events are explained without a journal catalog"):
    alpha.succeed("rm -f /var/lib/systemd/catalog/database; hotspare events -x | grep -- '-- Subject: '")
