# The primary of a manual pair declares its dead standby lost without interrupting the service, and then boots alone.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"
from manual_pair import configure, epoch
from volumes import make_copies, nothing_is_lost, wait_equal, wait_writes

FORCE = "hotspare force --lost beta --reason 'beta has burned down'"

configure(alpha, beta, witness)
make_copies(alpha, beta)
alpha.wait_for_unit("cluster-up.service")
wait_equal(alpha, beta)
invocation = alpha.get_unit_property("writer.service", "InvocationID")

with subtest("a dry run and a declined question change nothing"):
    beta.crash()
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].copies == [\"alpha\"]'")
    t.assertIn("keeps running on alpha", alpha.succeed("hotspare force --lost beta --dry-run"))
    t.assertIn("[y/N]", alpha.fail(f'echo n | script -qec "{FORCE}" /dev/null'))
    alpha.fail("grep forced /etc/hotspare/last-good")

with subtest("the service runs through the override, although the engine takes longer than a lease to restart"):
    directory = "/run/systemd/system/hotspare-replicate@data.service.d"
    alpha.succeed(f"mkdir -p {directory} && printf '[Service]\\nExecStartPre=+sleep 2\\n' >{directory}/slow.conf")
    log.info(alpha.succeed(f'echo y | script -qec "{FORCE}" /dev/null'))
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.groups[0].copies == [\"alpha\"]'")
    written = wait_writes(alpha)
    t.assertEqual(alpha.get_unit_property("writer.service", "InvocationID"), invocation)
    t.assertEqual(epoch(alpha), 1)

with subtest("it needs no takeover after a reboot"):
    alpha.crash()
    alpha.start()
    alpha.wait_for_unit("cluster-up.service")
    nothing_is_lost(alpha, written)
