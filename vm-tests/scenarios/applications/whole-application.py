# `setup` names the database, proxy, timer and data of an application. What a script excludes is reported, and costs one command.
# lab-packages: openssh-server rsync e2fsprogs libnbd-bin fuse3 jq postgresql
# lab-slow: yes
import re

from data_site import SETUP_WITHOUT_VOLUME, DataSite, refuse, run
from fixtures.manual import procedure
from nspawn import sh

DATABASE = "postgresql@17-main.service"
SQL = "psql -qAt -h localhost -U shop shop"
SHOP = f"""#!/bin/sh
export PGPASSWORD=secret
while sleep 1; do echo 'CREATE TABLE IF NOT EXISTS t (v int); INSERT INTO t VALUES (1) \\watch 1' | {SQL} 2>> /var/log/shop/errors; done
"""
FILES = {
    "/usr/local/bin/shop": SHOP,
    "/etc/systemd/system/shop.service": "[Service]\nUser=shop\nExecStart=/usr/local/bin/shop\n",
    "/etc/systemd/system/report.service": "[Service]\nType=oneshot\nExecStart=/usr/bin/du /home/shop\n",
    "/etc/systemd/system/report.timer": "[Timer]\nOnCalendar=daily\n",
}
NODES = "hotspare setup alpha beta witness --witness witness --outage-budget 10s --copy-from alpha"
for node in (alpha, beta):
    # overlayfs cannot rename the directories of its lower layers.
    sh("sh", "-ec", "cp -a $0 $0.copy; rm -r $0; mv $0.copy $0", f"{node.root}/var/lib/postgresql")
site = DataSite(alpha, beta, witness)
run(alpha, SETUP_WITHOUT_VOLUME)
for path, text in FILES.items():
    alpha.copy_text(path, text)
alpha.wait_until_succeeds("pg_isready")
alpha.succeed(
    """cd /; runuser -u postgres -- psql -c "CREATE USER shop PASSWORD 'secret'" -c 'CREATE DATABASE shop OWNER shop'""",
    "useradd -r -u 701 -m -d /home/shop -s /bin/dash shop; install -d -o shop /var/log/shop; echo key > /home/shop/keys",
    "chmod +x /usr/local/bin/shop; systemctl start shop report.timer",
)
beta.succeed("useradd -r -u 701 other")


def rows(node):
    return int(node.wait_until_succeeds(f"PGPASSWORD=secret {SQL} -c 'SELECT count(*) FROM t' | grep -v ^0"))


def proposal(output):
    return re.search(r"The complete command is:\n  (.*)", output)[1]


with subtest("the proposal has every part in order, and a dry run changes nothing"):
    rows(alpha)
    command = proposal(alpha.fail(f"{NODES} --group shop --unit shop.service --dry-run"))
    t.assertIn(f"--unit {DATABASE} --unit shop.service --unit report.timer --data /home/shop --data /var/lib/postgresql", command)
    beta.fail("id shop")

with subtest("the proposal finds an idle SQLite file, an application in a login user's home, and the unit that does the work"):
    alpha.succeed("mkdir -p /opt/kuma/data; printf 'SQLite format 3\\0' > /opt/kuma/data/k.db; touch -d yesterday /opt/kuma/data/k.db")
    alpha.succeed("useradd -m deploy; install -d -o deploy /home/deploy/app")
    for name, settings, directory in [("kuma", "", "/opt/kuma"), ("blog", "User=deploy", "/home/deploy/app")]:
        alpha.copy_text(f"/etc/systemd/system/{name}.service", f"[Service]\n{settings}\nWorkingDirectory={directory}\nExecStart=sleep infinity\n")
        alpha.succeed(f"systemctl start {name}")
        command = proposal(alpha.execute(f"{NODES} --group {name} --unit {name} --dry-run")[1])
        t.assertRegex(command, f"--unit {name}.service.* --data {directory}( |$)")
        alpha.succeed(f"systemctl stop {name}")
    command = proposal(alpha.fail(f"{NODES} --group db --unit postgresql.service --dry-run"))
    t.assertIn(f"--unit {DATABASE} ", command)
    t.assertNotIn("postgresql.service", command)

with subtest("a script can exclude the database, gets the missing account, and restarts the service once"):
    starts = "journalctl -q -u shop -g Started | wc -l"
    output = run(alpha, f"{NODES} --group shop --unit shop.service --data /home/shop --size 40M --exclude {DATABASE}")
    log.info(output)
    t.assertEqual(int(alpha.succeed(starts)), 2)
    t.assertEqual(alpha.succeed("getent passwd shop | cut -d: -f1,3,6,7"), beta.succeed("getent passwd shop | cut -d: -f1,3,6,7"))
    t.assertEqual(beta.succeed("stat -c %U /var/log/shop").strip(), "shop")
    beta.succeed(f"systemctl is-active {DATABASE}")

with subtest("the database that stays behind is reported with the command that adds it"):
    alpha.wait_until_succeeds(f"(hotspare status || true) | grep 'uses the database {DATABASE}'", timeout=60)
    t.assertIn("DEGRADED shop", alpha.fail("hotspare status"))
    command = re.search(r"To add it, run: (.*)", alpha.fail("hotspare drift --group shop"))[1]
    refuse(alpha, command.replace("--copy-from alpha", "--copy-from beta"), "no changes were made")
    output = run(alpha, f"{command} --size 200M")
    log.info(output)
    alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("a forgotten timer joins without a restart"):
    before = alpha.succeed("systemctl show -P InvocationID shop")
    log.info(run(alpha, proposal(run(alpha, f"{NODES} --unit shop.service --dry-run"))))
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    t.assertEqual(alpha.succeed("systemctl show -P InvocationID shop"), before)
    t.assertNotIn("complete command", run(alpha, f"{NODES} --unit shop.service --dry-run"))

with subtest("drift shows a differing program and the newer side"):
    beta.succeed("echo '# edit' >> /etc/systemd/system/report.timer")
    t.assertRegex(alpha.fail("hotspare drift --group shop"), "beta: .*, newer by")
    run(alpha, "hotspare drift --group shop --copy-from alpha")

with subtest("a filling volume gets one warning, with the command that grows it"):
    alpha.succeed("fallocate -l $(($(df --output=avail /home/shop | tail -1) - 900))K /home/shop/large")
    warnings = alpha.wait_until_succeeds("(hotspare status || true) | grep '% full'", timeout=90)
    t.assertEqual(len(warnings.splitlines()), 1, warnings)
    t.assertIn("hotspare volume grow shop --size", warnings)
    alpha.succeed("rm /home/shop/large")

with subtest("one file is restored from a backup"):
    run(alpha, "hotspare volume backup shop --to /var/lib/backup.img")
    before = alpha.succeed("cksum /var/lib/backup.img; rm /home/shop/keys")
    for step in procedure("backup.md", "Restore one file", [alpha], {"uploads/logo.png": "keys", "/srv/data": "/home/shop"}):
        step()
    t.assertEqual(alpha.succeed("grep -q key /home/shop/keys; cksum /var/lib/backup.img; sync"), before)

with subtest("the standby has everything after a power cut"):
    count = rows(alpha)
    alpha.crash()
    beta.wait_for_unit("report.timer", timeout=60)
    t.assertGreaterEqual(rows(beta), count)
    beta.succeed("grep key /home/shop/keys")
