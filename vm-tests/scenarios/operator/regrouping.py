# An address and its unit stay on one node while the nodes disagree about their group, and a lock survives a reload.
# lab-config: outage-budget "8s"
# lab-slow: yes
# lab-unhealthy: alpha's configuration differs, and one of its units can run twice
FILE = "/etc/hotspare/cluster.kdl"
MOVED = '    unit "nginx.service"\n    address "192.0.2.100/24" interface="eth1"\n'
HAS_ADDRESS = "ip -o address show eth1 | grep ' 192.0.2.100/'"
SERVES = "curl -sf --max-time 1 http://192.0.2.100/who"

path = FILE.lstrip("/")
first = (alpha.root / path).read_text().replace('group "jobs" {', 'group "jobs" {\n    outage-budget "30s"')
assert MOVED in first
WEB = 'group "web" {\n    candidates "beta"\n    outage-budget "8s"\n'
second = first.replace(MOVED, '    unit "other.service"\n') + WEB + MOVED + "}\n"
for node in (alpha, beta, witness):
    (node.root / path).write_text(first)
    (node.root / "etc/systemd/system/other.service").write_text("[Service]\nExecStart=sleep infinity\n")
start_all()
alpha.wait_until_succeeds("hotspare status", 120)
alpha.succeed("systemd-run -q --unit=job hotspare-lease hold jobs -- sh -c 'touch /run/held; sleep infinity'")
alpha.wait_for_file("/run/held")
beta.succeed("systemd-run -q --unit=job hotspare-lease hold jobs -- touch /run/held")

with subtest("the new group waits while the old one runs, although every voter has the new file"):
    for node in (alpha, beta, witness):
        node.copy_text(FILE, second)
    t.assertIn("without a switchover", alpha.succeed("hotspare apply --dry-run"))
    alpha.succeed("systemctl stop hotspare-converge; hotspare apply --no-reload; systemctl restart hotspare-arbiter")
    witness.succeed("hotspare apply")
    beta.succeed("hotspare apply")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'is still in use by another group'", 60)
    beta.fail("hotspare switchover web")
    beta.fail(HAS_ADDRESS)
    beta.fail("systemctl is-active nginx")
    t.assertEqual(client.succeed(SERVES).strip(), "alpha")

with subtest("the old group releases them in its term as soon as its primary follows the new file"):
    alpha.succeed("hotspare apply; systemctl start hotspare-converge")
    beta.wait_until_succeeds(HAS_ADDRESS, 60)
    alpha.fail(HAS_ADDRESS)
    alpha.fail("systemctl is-active nginx")
    client.wait_until_succeeds(f"{SERVES} | grep beta")
    alpha.fail("journalctl -o cat -u hotspare-arbiter | grep 'default: recorded .* in epoch 2'")

with subtest("the moved unit does not start beside its old group"):
    alpha.wait_for_unit("other.service")
    alpha.succeed("systemctl start nginx")
    alpha.fail("systemctl is-active nginx")

with subtest("a running group is not renamed, but the printed procedure works"):
    for node in (alpha, beta, witness):
        node.copy_text(FILE, second.replace('group "web"', 'group "www"'))
    assert "cannot rename group web" in beta.fail("hotspare apply 2>&1")
    beta.succeed("hotspare pause && systemctl start cluster-standby@web.target")
    beta.wait_until_fails("test -e /run/hotspare-gate/web.claim")
    for node in (beta, witness, alpha):
        node.succeed("hotspare apply")
    beta.succeed("hotspare resume")
    beta.wait_for_unit("cluster-up@www.service", timeout=60)
    client.wait_until_succeeds(f"{SERVES} | grep beta")

with subtest("the lock was held throughout, and can still be released"):
    alpha.succeed("systemctl is-active job")
    beta.fail("test -e /run/held")
    alpha.succeed("systemctl stop job")
    beta.wait_for_file("/run/held")

with subtest("a held lock that is given a unit is not released before its job has stopped"):
    # If the job ended in the holder's process group, the kernel would resume the holder, which would send the proof.
    alpha.succeed("systemd-run -q --unit=slow hotspare-lease hold jobs -- setsid sh -c 'touch /run/again; sleep 1005'")
    alpha.wait_for_file("/run/again")
    alpha.succeed("systemctl kill --kill-whom=main --signal=STOP slow")
    alpha.copy_text("/etc/systemd/system/third.service", "[Service]\nExecStart=sleep infinity\n")
    alpha.copy_text(FILE, alpha.succeed(f"cat {FILE}").replace('group "jobs" {', 'group "jobs" {\n    unit "third.service"'))
    alpha.succeed("systemctl daemon-reload && hotspare apply")
    alpha.wait_until_succeeds("journalctl -u hotspare-leased | grep 'no longer a lock'")
    alpha.wait_until_fails("pgrep -fx 'sleep 1005'")
    # Without the stop proof, the lease runs out, which takes 18 s or more.
    alpha.succeed("for _ in $(seq 80); do if systemctl is-active third; then exit 1; fi; sleep 0.1; done")
    alpha.succeed("systemctl kill --kill-whom=main --signal=CONT slow")
    alpha.wait_until_fails("systemctl is-active slow")
    alpha.wait_until_succeeds("journalctl -o cat -u hotspare-leased | grep 'jobs: released .* expired at the gate'")
    alpha.wait_for_unit("cluster-up@jobs.service")

with subtest("a running group does not lose its last unit"):
    alpha.succeed(f"sed -i /third.service/d {FILE}")
    assert "cannot remove the last unit or address of group jobs" in alpha.fail("hotspare apply 2>&1")

with subtest("the moved unit stays blocked after a reboot"):
    alpha.crash()
    alpha.start()
    alpha.wait_for_unit("hotspare-leased.service")
    alpha.succeed("systemctl start nginx")
    alpha.fail("systemctl is-active nginx")

with subtest("a group that needs a blocked unit is reported, until the unit is released"):
    current = alpha.succeed(f"cat {FILE}").replace('unit "nginx.service"', 'unit "unknown.target"')
    alpha.copy_text(FILE, current)
    release = "rm /etc/systemd/system.control/nginx.service.d/50-hotspare-removed.conf; systemctl daemon-reload"
    t.assertIn(release, alpha.succeed("hotspare apply; systemctl start nginx"))
    alpha.fail("systemctl is-active nginx")
    alpha.succeed("systemctl add-wants other.service nginx.service")
    alpha.wait_until_succeeds("grep 'other.service needs nginx.service' /run/hotspare-gate/default.ungated")
    alpha.succeed(f"{release}; systemctl start nginx; systemctl is-active nginx")

with subtest("an implicit member does not also join a group of other nodes"):
    alpha.copy_text("/etc/systemd/system/part.service", "[Unit]\nRequires=other.service\n[Service]\nExecStart=sleep infinity\n")
    alpha.succeed("systemctl add-wants multi-user.target part.service")
    alpha.copy_text(FILE, current.replace("unknown.target", "part.service"))
    t.assertIn("part.service can run twice", alpha.fail("hotspare apply 2>&1"))
    alpha.succeed(f"cp {FILE} /run/hotspare-config/active; systemctl daemon-reload; systemctl restart hotspare-leased")  # as a boot would
    alpha.wait_until_succeeds("grep 'part.service can run twice' /run/hotspare-gate/default.ungated")
