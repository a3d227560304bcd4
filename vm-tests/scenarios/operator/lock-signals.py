# No worker of a job outlives its lock, whichever signal ends or stops `hotspare-lease hold`, and local waiters queue.
# lab-slow: yes
WORKER = "pgrep -fx 'sleep 1236'"
for node in (alpha, beta, witness):
    path = node.root / "etc/hotspare/cluster.kdl"
    path.write_text(path.read_text().replace('group "jobs" {', 'group "jobs" {\n    outage-budget "6s"'))
start_all()
alpha.wait_until_succeeds("hotspare-lease hold jobs --timeout 5 -- true", timeout=90)
alpha.copy_text("/run/nightly", "setsid sleep 1236 & wait")


def start_job(unit):
    """Returns the holder's PID, which is also its process group. systemd does not clean up after it."""
    alpha.succeed(f"systemd-run -q --unit={unit} -p KillMode=process hotspare-lease hold jobs -- sh /run/nightly")
    alpha.wait_until_succeeds(WORKER)
    return alpha.succeed(f"systemctl show -P MainPID {unit}").strip()


for number, command in enumerate(("kill -QUIT -{}", "kill -KILL -{}", "kill -USR1 $(pgrep -s {})", "kill -KILL $(pgrep -s {} -f nightly)")):
    with subtest(command):
        alpha.succeed(command.format(start_job(f"job{number}")))
        beta.succeed("hotspare-lease hold jobs --timeout 30 -- true")
        alpha.fail(WORKER)

with subtest("a suspended job loses its workers with the lease"):
    holder = start_job("suspended")
    alpha.succeed(f"kill -STOP -{holder}")
    alpha.block()
    beta.succeed("hotspare-lease hold jobs --timeout 30 -- true")
    alpha.fail(WORKER)
    alpha.unblock()
    alpha.wait_until_succeeds("systemctl show -P ExecMainStatus suspended | grep -x 69")  # the kernel resumes an orphaned group
    alpha.wait_until_succeeds("hotspare-lease hold jobs --timeout 5 -- true")

with subtest("a job can read from the terminal"):
    t.assertIn("got word", alpha.succeed("""echo word | script -qec "hotspare-lease hold jobs -- sed 's/^/got /;q'" /dev/null"""))

with subtest("two waiters on one node run in turn, although a third gives up"):
    start_job("last")
    for name in ("one", "two"):
        beta.succeed(f"systemd-run -q hotspare-lease hold jobs -- touch /run/{name}")
    t.assertIn("timed out", beta.fail("hotspare-lease hold jobs --timeout 2 -- true"))
    alpha.succeed("systemctl stop last")
    beta.wait_until_succeeds("test -e /run/one -a -e /run/two", timeout=60)

with subtest("--strict reports an interrupted job"):
    for flag, status in (("", 0), ("--strict", 69)):
        job = f"hotspare-lease hold jobs {flag} -- sh -c 'touch /run/began; sleep 60'"
        t.assertEqual(alpha.execute(f"{job} & until rm /run/began; do sleep 0.2; done; kill $!; wait $!")[0], status)
