# `drift --follow` moves the timer that changes the new paths into the group. What a login shell prints stays hidden.
# lab-packages: openssh-server openssh-client certbot
# lab-slow: yes
from packages import logins

NODES = (alpha, beta, witness)
for node in NODES:
    for path in [*node.root.glob("etc/hotspare/*.*"), *node.root.glob("etc/systemd/system/*.wants/hotspare*")]:
        path.unlink()
start_all()
logins(*NODES)
for node in NODES:
    node.succeed("sed -i '1i echo \"Welcome at $EPOCHREALTIME\"' /root/.bashrc")
for node in (alpha, beta):
    # There is no certificate authority in the lab.
    node.succeed("mkdir -p /etc/systemd/system/certbot.service.d; systemctl unmask certbot.timer")
    node.copy_text("/etc/systemd/system/certbot.service.d/lab.conf", "[Service]\nExecStart=\nExecStart=true\n")
    node.succeed("systemctl daemon-reload; systemctl enable --now certbot.timer")

with subtest("the output of a shell's start-up file is not repeated"):
    t.assertIn("Welcome", alpha.succeed("ssh beta true"))
    output = alpha.succeed("hotspare setup alpha beta witness --witness witness --outage-budget 8s --unit nginx.service --copy-from alpha --yes 2>&1", timeout=200)
    t.assertNotIn("Welcome", output)
    alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("certbot's timer joins the group with its directory"):
    beta.succeed("systemctl is-active certbot.timer")
    alpha.succeed("mkdir -p /etc/letsencrypt/live; echo new > /etc/letsencrypt/live/key.pem")
    log.info(output := alpha.succeed("hotspare drift --copy-from alpha --follow /etc/letsencrypt --yes 2>&1", timeout=120))
    t.assertIn("certbot.timer will run only on the primary", output)
    beta.succeed("grep new /etc/letsencrypt/live/key.pem")
    beta.wait_until_fails("systemctl is-active certbot.timer", timeout=60)
    alpha.succeed("systemctl is-active certbot.timer")
    t.assertEqual(alpha.succeed("grep -c timer /etc/hotspare/cluster.kdl"), "1\n")

with subtest("the timer follows the primary"):
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    alpha.succeed("hotspare switchover")
    beta.wait_for_unit("certbot.timer")
    alpha.fail("systemctl is-active certbot.timer")
