# One command turns a running stock PostgreSQL into a replicated one without losing a commit.
# lab-stock: trixie postgresql rsync e2fsprogs xfsprogs btrfs-progs kmod
# lab-machines: alpha beta
# lab-slow: yes
# lab-unhealthy: hotspare is removed from beta
from databases.stock_postgresql import DATA, SETUP, UNIT, assert_no_commit_lost, prepare, start_writer

COMMAND = f"{SETUP} --witness witness --data {DATA} --disk /dev/vdb 2>&1"
EXTRA = "/etc/postgresql/17/main/conf.d/extra.conf"

start_all()
prepare(alpha, beta, witness)
start_writer(client)
pid = alpha.get_unit_property(UNIT, "MainPID")

with subtest("different uids, different configuration and a used disk are all reported before anything changes"):
    alpha.succeed(f"useradd -u 2001 report; install -o report /dev/null {DATA}/report; ln {DATA}/report {DATA}/link")
    beta.succeed(f"useradd -u 2002 report; touch {EXTRA}; mkswap /dev/vdb")
    output = alpha.fail(COMMAND)
    log.info(output)
    for problem in ("user report has uid 2001 on alpha", f"{EXTRA} differs", "beta: /dev/vdb is not empty (swap "):
        t.assertIn(problem, output)
    t.assertEqual(alpha.succeed("wipefs /dev/vdb"), "")
    beta.succeed(f"usermod --uid 2001 report; rm {EXTRA}")

with subtest("a link, a directory with a mount point and a missing directory are refused"):
    for node in (alpha, beta):
        node.succeed(f"ln -s {DATA} /srv/link; mount -m -t tmpfs none /srv/outer/inner")
    for directory, problem in (("link", "it is a link"), ("outer", "/srv/outer/inner is a mount point"), ("missing", "create the directory first")):
        t.assertIn(problem, alpha.fail(COMMAND.replace(DATA, f"/srv/{directory}")))

with subtest("a command that is killed during the copy leaves the service running"):
    alpha.succeed(f"systemd-run -q --unit=setup -p KillSignal=KILL sh -c '{COMMAND} --overwrite --yes --verbose | (grep -m1 \"25%\\|[3-9][0-9]%\\|copying recent\"; kill -KILL 0)'")
    alpha.wait_until_fails("systemctl is-active setup", timeout=300)
    alpha.succeed("test -e /var/lib/hotspare-volumes/data.migration; test ! -e /etc/hotspare/cluster.kdl")
    t.assertEqual(alpha.get_unit_property(UNIT, "MainPID"), pid)

with subtest("a writer outside the service aborts the last pass, and the service starts again"):
    alpha.succeed(f"systemd-run -q --unit=outsider -p StandardOutput=append:{DATA}/report sleep infinity")
    t.assertRegex(alpha.fail(COMMAND), rf"\(sleep\) is still writing to {DATA}/(report|link)")
    alpha.succeed("systemctl stop outsider")
    assert_no_commit_lost(client, alpha)

with subtest("the same command resumes and keeps the original directories"):
    log.info(alpha.succeed(COMMAND))
    alpha.succeed(f"mountpoint {DATA}")
    assert_no_commit_lost(client, alpha)
    for node in (alpha, beta):
        node.succeed(f"test -s {DATA}.before-hotspare/17/main/PG_VERSION")

with subtest("running it again copies nothing"):
    pid = alpha.get_unit_property(UNIT, "MainPID")
    t.assertIn("no data will be copied", beta.succeed(COMMAND))
    t.assertEqual(alpha.get_unit_property(UNIT, "MainPID"), pid)

with subtest("the standby has every commit after a power failure"):
    alpha.crash()
    beta.wait_until_succeeds("systemctl is-active cluster-up.service", timeout=120)
    assert_no_commit_lost(client, beta)
    t.assertEqual(beta.succeed(f"stat -c '%U %h' {DATA}/link").strip(), "report 2")

with subtest("purging hotspare on the primary hands over before apt removes the volume's engine"):
    alpha.start()
    beta.wait_until_succeeds("hotspare status", timeout=240)
    # The file is written at the last moment, so only the flush of a planned stop saves it.
    purge = f"apt-get purge -y -o 'DPkg::Pre-Invoke::=test -e /root/written || echo unsynced | tee /root/written > {DATA}/last' hotspare"
    log.info(beta.succeed(f"DEBIAN_FRONTEND=noninteractive {purge} 2>&1", timeout=240))
    alpha.wait_until_succeeds("systemctl is-active cluster-up.service", timeout=120)
    t.assertEqual(alpha.succeed(f"cat {DATA}/last").strip(), "unsynced")
    assert_no_commit_lost(client, alpha)
