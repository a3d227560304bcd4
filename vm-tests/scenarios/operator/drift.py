# With `footprint "warn"`, status names drifted files, unreplicated data and an untried standby without failing, and the commands resolve them.
# lab-packages: openssh-server openssh-client sudo polkitd
# lab-config: footprint "warn"; outage-budget "8s"; boot-grace "60s"; unit "app.service"
# lab-slow: yes
from packages import logins

SITE = "/etc/nginx/conf.d/shop.conf"
FILES = {
    "app.service": """[Service]
StateDirectory=app
ExecStart=/bin/sh -c 'echo 1 > /var/lib/app/state; exec 3>> /var/mail/anna 4>> /var/log/app; echo 1 >&3; echo 1 >&4; exec sleep infinity'
""",
    "hotspare-footprint.service.d/fast.conf": "[Service]\nExecStart=\nExecStart=hotspare drift --every 2s\n",
}


def reports(text):
    witness.wait_until_succeeds(f"hotspare status --json > /run/status && grep -F '{text}' /run/status", timeout=90)


def clears(text):
    witness.wait_until_succeeds(f"hotspare status --json > /run/status && ! grep -F '{text}' /run/status", timeout=90)


for node in (alpha, beta):
    (node.root / "etc/systemd/system/multi-user.target.wants/hotspare-footprint.service").unlink()
    for name, text in FILES.items():
        path = node.root / "etc/systemd/system" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
start_all()
logins(alpha, beta, witness)

with subtest("doctor compares the files itself while no monitor runs"):
    witness.wait_until_succeeds("curl -sf -m 2 vip/who", timeout=90)
    alpha.copy_text(SITE, "# draft\n")
    findings = beta.execute("hotspare doctor")[1]
    t.assertIn(f"warn  drift: default: {SITE} differs", findings)
    t.assertIn("warn  drift: default: the data in /var/lib/app", findings)
    alpha.succeed(f"rm {SITE}")
    t.assertNotIn(SITE, beta.execute("hotspare doctor")[1])

for uid, node in enumerate((alpha, beta), 700):
    node.succeed(f"useradd --system --uid {uid} shop", "systemctl enable --now hotspare-footprint")

with subtest("data outside a volume is reported, and logs are not"):
    reports("default on beta: has never run the group")
    reports("fanotify is unavailable")
    reports("default on alpha: the data in /var/lib/app and 1 more is not replicated")
    t.assertIn("hotspare volume add default_mail --group default --data /var/mail", witness.fail("hotspare drift"))
    t.assertIn("is not replicated", witness.fail("hotspare rehearse"))
    for path in ("/etc", "/etc/hosts", "/etc/nginx/typo", "/var/www"):
        t.assertIn("is not compared", witness.fail(f"hotspare drift {path}"))
    t.assertIn("only configuration is copied", witness.fail("hotspare drift /var/mail --copy-from alpha"))
    t.assertIn("nothing to accept", witness.succeed("hotspare drift --accept"))
    witness.succeed("hotspare drift --accept /var/mail /var/lib/app", "hotspare drift")
    clears("not replicated")

with subtest("a site on the primary only is reported, and fails the rehearsal"):
    alpha.copy_text(SITE, 'server { listen 8080; return 200 "shop"; }\n')
    alpha.succeed("systemctl reload nginx")
    reports(f"default on beta: differs from alpha in {SITE} (hotspare drift)")
    shown = witness.fail(f"hotspare drift {SITE}")
    log.info(shown)
    t.assertIn("- server { listen 8080;", shown)
    t.assertIn("It does not listen on TCP port 8080", witness.fail("hotspare rehearse", timeout=240))
    t.assertEqual(witness.succeed("curl -sf vip:8080"), "shop")
    clears("has never run")

with subtest("a copy brings links, directories, owners and modes, and keeps backups"):
    alpha.succeed("mkdir -m 750 /etc/keys; echo new > /etc/keys/2; chmod 640 /etc/keys/2; chown shop /etc/keys/2; ln -s ../keys/2 /etc/nginx/key")
    beta.succeed("echo old > /etc/nginx/key; mkdir /etc/nginx/extra; echo extra > /etc/nginx/extra/file; chmod 600 /etc/nginx/mime.types")
    copy = f"hotspare drift {SITE} /etc/keys/2 /etc/nginx/key /etc/nginx/mime.types /etc/nginx/extra /etc/nginx/extra/file --copy-from alpha"
    witness.succeed(f"{copy} --dry-run")
    beta.fail(f"test -e {SITE}")
    log.info(witness.succeed(copy, "hotspare drift"))
    t.assertEqual(beta.succeed("cat /etc/nginx/key; stat -Lc '%U %a' /etc/nginx/key /etc/keys"), "new\nshop 640\nroot 750\n")
    t.assertEqual(beta.succeed("cd /var/lib/hotspare-footprint/backup/etc/nginx; cat key.* extra/file.*"), "old\nextra\n")
    clears("differs from")
    log.info(witness.succeed("hotspare rehearse", timeout=240))

with subtest("a renewed certificate is copied with its link, and the old one stays"):
    alpha.succeed("echo renewed > /etc/keys/3; ln -sf ../keys/3 /etc/nginx/key")
    t.assertIn("/etc/keys/3 differs too", witness.fail("hotspare drift /etc/nginx/key --copy-from alpha"))
    witness.succeed("hotspare drift /etc/keys/3 /etc/nginx/key --copy-from alpha", "hotspare drift")
    t.assertEqual(beta.succeed("cat /etc/nginx/key /etc/keys/2"), "renewed\nnew\n")

with subtest("host keys and links to missing files are not copied"):
    alpha.succeed("touch /etc/ssh/ssh_host_test_key /opt/shop; ln -s /opt/shop /etc/keys/link")
    t.assertIn("name it to copy it", witness.fail("hotspare drift /etc/ssh --copy-from alpha"))
    t.assertIn("/opt/shop, which is not compared", witness.fail("hotspare drift /etc/keys/link"))
    t.assertIn("does not exist on this node", witness.fail("hotspare drift /etc/keys/link --copy-from alpha"))
    beta.succeed("chmod 755 /etc/keys")
    t.assertIn("the directory /etc/keys differs", witness.fail("hotspare drift /etc/keys/3 --copy-from alpha"))
    beta.succeed("chmod 750 /etc/keys")

with subtest("a drop-in on the standby only is reported"):
    drop_ins = "/etc/systemd/system/app.service.d"
    beta.succeed(f"mkdir -p {drop_ins}; (echo '[Service]'; echo Nice=1) > {drop_ins}/local.conf; systemctl daemon-reload")
    reports(f"default on beta: differs from alpha in {drop_ins}/local.conf")
    beta.succeed(f"rm {drop_ins}/local.conf; rmdir --ignore-fail-on-non-empty {drop_ins}; systemctl daemon-reload")
    clears("differs from")

with subtest("an accepted difference is reported again when the file changes"):
    beta.succeed(f"echo '# beta' >> {SITE}")
    reports(SITE)
    witness.succeed("hotspare drift --accept", "hotspare drift")
    clears(SITE)
    alpha.succeed(f"echo '# alpha' >> {SITE}")
    reports(SITE)

with subtest("a finding does not prevent a failover, and a missing monitor is reported"):
    alpha.crash()
    witness.wait_until_succeeds("curl -sf -m 2 vip/who | grep beta", timeout=90)
    witness.wait_until_succeeds("(hotspare status || true) | grep 'files are not compared with alpha'", timeout=90)
