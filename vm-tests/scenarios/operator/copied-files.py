# `setup --copy-from` copies a service's files, a later edit follows by itself, and a typo does not.
# lab-packages: openssh-server openssh-client
from data_site import run
from packages import logins

SITE = "/etc/nginx/conf.d/shop.conf"
SETUP = "hotspare setup alpha beta witness --witness witness --address 192.0.2.100/24 --outage-budget 5s --unit nginx.service"

for node in (alpha, beta, witness):
    for path in [*node.root.glob("etc/hotspare/*.*"), *node.root.glob("etc/systemd/system/*.wants/hotspare*")]:
        path.unlink()
start_all()
logins(alpha, beta, witness)
alpha.wait_for_unit("nginx.service")

with subtest("setup copies a file that the standby lacks"):
    alpha.copy_text(SITE, 'server { listen 8080; return 200 "first edition on $hostname"; }\n')
    run(alpha, f"{SETUP} --copy-from alpha")
    beta.succeed(f"grep first {SITE}")

with subtest("an edit follows without SSH"):
    for node in (alpha, beta):
        node.succeed("systemctl stop ssh")
    alpha.succeed(f"sed -i s/first/second/ {SITE}")
    beta.wait_until_succeeds(f"grep second {SITE}")
    alpha.wait_until_succeeds("hotspare status")

with subtest("a typo is undone on the standby, which serves the earlier edit after a power cut"):
    alpha.succeed(f"sed -i s/listen/lisen/ {SITE}")
    alpha.wait_until_succeeds("(! hotspare status) | grep 'has undone'")
    alpha.crash()
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip:8080/ | grep -x 'second edition on beta'")
