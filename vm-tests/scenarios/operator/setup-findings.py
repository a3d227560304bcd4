# The plan of setup names what would break a failover. The new cluster is quiet until data, a file or a rehearsal degrades it.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from data_site import DATA, SETUP, DataSite, refuse, run

FILES = {
    "/etc/systemd/system/shop.socket": "[Socket]\nListenDatagram=4000\n",
    "/etc/systemd/system/shop.service": """[Service]
Type=exec
StateDirectory=orders invoices
TimeoutStopSec=1h
ExecStart=/usr/local/bin/storefront
""",
    "/usr/local/bin/storefront": "#!/bin/sh\nexec sleep infinity\n",
    "/etc/storefront.conf": "key /etc/keys/shop.pem\ntheme /opt/theme\n",
    "/etc/systemd/system/report.service": f"[Service]\nExecStart=/bin/ls {DATA}\n",
    "/etc/systemd/system/report.timer": "[Timer]\nOnActiveSec=1d\n",
    "/etc/cron.d/export": f"@yearly root cat {DATA}/log\n",
}
COMMAND = (
    f"{SETUP} --unit shop.socket --unit shop.service --unit nginx.service --address 192.0.2.100/24 --outage-budget 8s"
    f" --data {DATA} --exclude /var/lib/orders --size 40M --probe 'http://127.0.0.1/who timeout=5s' --uplink '192.0.2.4 timeout=5s'"
)
SITE = "/etc/nginx/conf.d/shop.conf"
REQUEST = "/var/lib/hotspare-footprint/request"


def run_monitors():
    """Runs the two rounds that confirm a finding, which otherwise take over a minute."""
    for node in (alpha, beta) * 2:
        node.succeed(f"touch {REQUEST}")
        node.wait_until_fails(f"test -e {REQUEST}")


def assert_degraded(text):
    run_monitors()
    witness.wait_until_succeeds(f"(hotspare status -v || true) | grep -F '{text}'", timeout=90)
    witness.succeed("hotspare status --json | jq -e 'any(.. | .cause?; . == \"footprint\")'")
    t.assertEqual(witness.execute("hotspare status --check")[0], 1)


def assert_quiet():
    run_monitors()
    alpha.wait_until_succeeds("hotspare status | tee /run/status && ! grep -E 'drift|rehearse|files' /run/status", timeout=60)


DataSite(alpha, beta, witness)
witness.succeed("rm /etc/hotspare/cluster.kdl")
for node in (alpha, beta):
    node.succeed("mkdir -p /etc/keys /etc/cron.d")
    for path, text in FILES.items():
        node.copy_text(path, text)
    node.succeed("chmod +x /usr/local/bin/storefront; systemctl start report.timer")
alpha.succeed(
    "systemctl start shop.socket shop; mkdir /var/lib/orders/old /opt/theme; echo 1 > /var/lib/orders/old/1",
    f"echo 1 | tee /etc/keys/shop.pem /etc/nginx/nginx.conf~; ln -s /var/log/nginx {DATA}/logs; mkfifo {DATA}/pickup",
)

with subtest("the plan has every finding, and a dry run changes nothing"):
    refuse(alpha, f"{COMMAND} --probe localhost:80", "invalid --probe")
    refuse(alpha, COMMAND.replace("--exclude /var/lib/orders", ""), "shop.service uses /var/lib/orders")
    plan = run(alpha, f"{COMMAND} --dry-run")
    log.info(plan)
    for finding in (
        "add --data /var/lib/invoices,",
        "beta lacks /etc/keys/shop.pem",
        "beta lacks /opt/theme",
        "UDP port 4000 of the wildcard address",
        f"report.service also uses {DATA}",
        f"/etc/cron.d/export also uses {DATA}",
        "Local clients",
        "shop.service has a stop timeout of 1h",
    ):
        t.assertIn(finding, plan)
    t.assertNotIn("nginx", "".join(line for line in plan.splitlines() if line.startswith("warning")))
    beta.fail("test -e /var/lib/hotspare-footprint")

with subtest("the new cluster has its checks, and does not report what was confirmed"):
    run(alpha, COMMAND)
    for line in ('probe "http"', 'uplink "ping"'):
        t.assertIn(line, beta.succeed("cat /etc/hotspare/cluster.kdl"))
    refuse(alpha, f"{COMMAND} --probe 127.0.0.1:81", 'lacks `probe "tcp"')
    assert_quiet()
    run(witness, "hotspare drift")

with subtest("new data outside the volume degrades the group until it is accepted"):
    alpha.succeed("mkdir /var/lib/invoices/new; echo 1 > /var/lib/invoices/new/1")
    assert_degraded("alpha: the data in /var/lib/invoices is not replicated")
    run(witness, "hotspare drift --accept /var/lib/invoices")
    assert_quiet()

with subtest("a file that the standby lacks degrades the group, and a changed one is a warning"):
    alpha.copy_text(SITE, "server { listen 8080; }\n")
    alpha.succeed("systemctl reload nginx")
    assert_degraded(f"beta: lacks {SITE}")
    beta.succeed(f"touch {SITE}")
    alpha.wait_until_succeeds("hotspare status > /run/status && grep 'differs from alpha' /run/status", timeout=60)

with subtest("a failed rehearsal degrades the group until one passes, and prevents no switchover"):
    refuse(witness, "hotspare rehearse", "does not listen on TCP port 8080")
    run(witness, f"hotspare drift {SITE} --copy-from alpha")
    assert_degraded("beta: the last rehearsal failed")
    refuse(witness, "hotspare drift", "does not listen on TCP port 8080")
    run(witness, "hotspare rehearse")
    assert_quiet()
