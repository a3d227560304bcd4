# What the listed units bring along is part of the role: it starts when the volume is there, ends with the lease wherever it runs, and a member of a
# target that fails moves the group. A start that never ends can be given up. What no gate could end is refused.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "shop.target"; unit "app.service"; hold-down "1s"
# lab-unhealthy: worker.service cannot start on beta
from volumes import create_copies, wait_equal

FILE = "/etc/hotspare/cluster.kdl"
UNITS = {
    "shop.target": "[Unit]\nWants=worker.service job.service\n",
    "worker.service": "[Service]\nExecStartPre=test ! -e /run/broken\nExecStart=sleep 1001\n",
    "job.service": "[Service]\nType=oneshot\nExecStart=false\n",
    "app.service": "[Unit]\nRequires=helper.service\nAfter=helper.service\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=sh -c 'test ! -e /run/hangs || sleep 1003'\n",
    "helper.service": "[Service]\nExecStart=sleep 1002\nExecStop=sh -c 'test ! -e /run/slow || sleep 60'\n",
    "helper.service.d/60-elsewhere.conf": "[Service]\nSlice=system.slice\n",
    "more.target": "[Unit]\nWants=apart.service\n",
    "apart.service": "[Service]\nExecStartPre=systemd-run sleep 1004\nExecStart=sleep 1005\n",
}
for node in (alpha, beta):
    for name, text in UNITS.items():
        (node.root / "etc/systemd/system" / name).parent.mkdir(exist_ok=True)
        (node.root / "etc/systemd/system" / name).write_text(text)
start_all()
for node in (alpha, beta):
    node.succeed("systemctl stop hotspare-replicate@data; truncate -s 16M /var/lib/data.img")
create_copies(alpha, beta)

with subtest("members and helpers start behind the volume; a job among them may fail"):
    for unit in ("worker.service", "helper.service", "cluster-up.service"):
        alpha.wait_for_unit(unit)
    wait_equal(alpha, beta)
    alpha.wait_until_succeeds("hotspare status")

with subtest("a member that has another daemon run something is refused, with the way to write it"):
    beta.succeed(f"""cp {FILE} /root/good.kdl; sed -i 's/unit "app.service"/&; unit "more.target"/' {FILE}""")
    for command in ("check", "apply --dry-run", "apply"):
        assert "add --slice-inherit" in beta.fail(f"hotspare {command} 2>&1")
    beta.succeed(f"cp /root/good.kdl {FILE}")

with subtest("a start that never ends: status says what to type, and that brings the role back"):
    beta.succeed("touch /run/hangs; systemctl start --no-block cluster-primary.target")
    alpha.wait_until_succeeds("(hotspare status || true) | grep 'list-jobs. on beta, or run .hotspare switchover --to alpha'")
    alpha.wait_until_succeeds("hotspare switchover --to alpha", timeout=60)
    beta.succeed("rm /run/hangs; ! pgrep -fx 'sleep 100.'")
    wait_equal(alpha, beta)

with subtest("the primary is cut off: a helper outside the slice, which takes a minute to stop, is gone before the other node leads"):
    alpha.wait_until_succeeds("touch /run/slow; grep helper.service /run/hotspare-gate/default.outside")
    alpha.block()
    beta.wait_for_unit("cluster-up.service")
    alpha.fail("pgrep -fx 'sleep 100.'")
    alpha.succeed("rm /run/slow")
    alpha.unblock()
    wait_equal(beta, alpha)

with subtest("a member dies in a pause: that is told, and the group moves when it may"):
    beta.succeed("hotspare pause; touch /run/broken; systemctl kill -s KILL worker.service")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'worker.service is not running'")
    beta.succeed("hotspare resume")
    alpha.wait_for_unit("cluster-up.service")
    wait_equal(alpha, beta, ready=False)

with subtest("a move to where a member is broken fails, and names it"):
    beta.wait_until_succeeds("hotspare status --json | jq -e '.groups[0] | .role == \"standby\" and (.copies | length == 2)'")
    assert "worker.service" in beta.fail("hotspare switchover --to beta 2>&1", timeout=60)
