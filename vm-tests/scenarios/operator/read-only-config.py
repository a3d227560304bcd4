# With a read-only /etc/hotspare, `push` is refused before it changes anything, and `force` still recovers the cluster.
start_all()
alpha.wait_until_succeeds("hotspare status", timeout=60)
alpha.succeed("mount --bind -o ro /etc/hotspare /etc/hotspare")

with subtest("push is refused"):
    output = alpha.fail("hotspare push 2>&1")
    t.assertIn("read-only file system", output)
    t.assertIn("no changes were made", output)

with subtest("force overrides the file, more than once"):
    beta.crash()
    witness.crash()
    alpha.wait_until_succeeds("hotspare status --json | jq -e 'all(.groups[].voters[]; .name == \"alpha\" or (.answering | not))'")
    alpha.wait_until_succeeds("grep -x 'frozen 1' /sys/fs/cgroup/cluster.slice/cluster-default.slice/cgroup.events")
    t.assertIn("is read-only", alpha.succeed("hotspare force --yes --lost beta --lost witness --reason 'the other site is destroyed'"))
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x alpha", timeout=60)
    alpha.succeed("hotspare force --back beta; grep 'back beta' /etc/hotspare/cluster.kdl")

with subtest("events are explained without a journal catalog"):
    alpha.succeed("rm -f /var/lib/systemd/catalog/database; hotspare events -x | grep -- '-- Subject: '")
