# After each of twelve ordinary mistakes in the copied files of four services, a power cut leaves the service running.
# lab-packages: openssh-server openssh-client apache2 haproxy
# lab-slow: yes
# lab-unhealthy: the primary uses earlier files
import re

from data_site import run
from packages import logins

PORTS = {"nginx": 8080, "apache2": 8081, "haproxy": 8082, "shop": 8083}
# It has no configuration test, and its unit writes one of its files.
SHOP = """#!/usr/bin/python3
import http.server, json
port = json.load(open("/etc/shop/shop.json"))["port"]
http.server.HTTPServer(("", port), http.server.SimpleHTTPRequestHandler).serve_forever()
"""
FILES = {
    "/usr/local/bin/shop": SHOP,
    "/etc/shop/shop.json": '{"port": 8083}\n',
    "/etc/shop/motd": "welcome\n",
    "/etc/systemd/system/shop.service": "[Service]\nUser=nobody\nExecStartPre=+sh -c 'echo generated > /etc/shop/motd'\nExecStart=/usr/local/bin/shop\n",
    "/etc/nginx/conf.d/shop.conf": "server { listen 8080; return 200 good; }\n",
}
FRONTEND = "frontend shop\n  bind :8082\n  http-request return status 200\n"


def reports(*texts):
    """Waits until status shows each text, and returns the status."""
    for text in texts:
        witness.wait_until_succeeds(f"(! hotspare status -v) | tr -s ' \\n' ' ' > /run/status; grep -E '{text}' /run/status", timeout=90)
    return witness.fail("hotspare status -v")


def follow_advice(text, node):
    """Runs the command that status gives with this text."""
    status = " ".join(reports(text).split())
    command = re.search(rf"{text}.*?(hotspare drift --copy-from \w+(?: --group \w+| --follow| /[^ )]+)*)", status)[1]
    run(node, f"{command} --yes")


def cut_power(primary, standby):
    primary.succeed("sync -f /etc")
    primary.crash()
    for port in PORTS.values():
        witness.wait_until_succeeds(f"curl -sf -m 1 -o /dev/null http://{standby.name}:{port}/", timeout=60)
    primary.start()
    primary.wait_for_unit("ssh.service")


def await_ok():
    witness.wait_until_succeeds("hotspare status -v", timeout=150)


for node in (alpha, beta, witness):
    for path in [*node.root.glob("etc/hotspare/*.*"), *node.root.glob("etc/systemd/system/*.wants/hotspare*")]:
        path.unlink()
    (node.root / "etc/apache2/ports.conf").write_text("Listen 8081\n")
start_all()
logins(alpha, beta, witness)
alpha.succeed("mkdir /etc/shop")
for path, text in FILES.items():
    alpha.copy_text(path, text)
alpha.succeed(f"chmod 755 /usr/local/bin/shop; printf '{FRONTEND}' >> /etc/haproxy/haproxy.cfg; systemctl daemon-reload")
for name in PORTS:
    run(alpha, f"hotspare setup alpha beta witness --witness witness --outage-budget 8s --group {name} --unit {name}.service --copy-from alpha")
await_ok()

with subtest("a typo in each service's configuration"):
    alpha.succeed(
        "echo 'server { lisen 82; }' > /etc/nginx/conf.d/new.conf",
        "echo 'ServerNmae shop' >> /etc/apache2/apache2.conf",
        "echo '  bnid :82' >> /etc/haproxy/haproxy.cfg",
        "echo , >> /etc/shop/shop.json",
    )
    log.info(reports("undone alpha.s change of /etc/nginx", "undone alpha.s change of /etc/apache2", "undone alpha.s change of /etc/haproxy"))
    beta.wait_until_succeeds("grep , /etc/shop/shop.json")
    cut_power(alpha, beta)

with subtest("the older file never travels back, and the corrections on the former primary need one command each"):
    log.info(reports("uses the earlier /etc/shop/shop.json"))
    alpha.succeed("grep , /etc/shop/shop.json")
    alpha.succeed("echo '{\"port\": 8083, \"new\": 1}' > /etc/shop/shop.json")
    follow_advice("own /etc/shop/shop.json, which is newer", alpha)
    beta.succeed("grep new /etc/shop/shop.json")
    for path in ("/etc/nginx", "/etc/apache2", "/etc/haproxy"):
        follow_advice(f"own {path}[^ ]*, which differs", alpha)
    await_ok()

with subtest("a new file outside the paths, a removed directory, an emptied file and a removed one"):
    beta.succeed(
        "mkdir -m 700 /etc/keys; echo 'ssl_session_timeout 7m;' > /etc/keys/tls.conf; echo 'include /etc/keys/tls.conf;' > /etc/nginx/conf.d/tls.conf",
        "rm -r /etc/apache2",
        "truncate -s 0 /etc/haproxy/haproxy.cfg",
        "rm /etc/shop/shop.json",
    )
    log.info(reports("undone beta.s change of /etc/nginx", "keeps /etc/apache2", "undone beta.s change of /etc/haproxy"))
    alpha.wait_until_fails("test -e /etc/shop/shop.json")
    cut_power(beta, alpha)
    reports("uses the earlier /etc/shop/shop.json")
    run(alpha, "hotspare drift --copy-from beta --group nginx --follow --yes")
    for name in ("apache2", "haproxy", "shop"):
        run(alpha, f"hotspare drift --copy-from alpha --group {name} --yes")
    alpha.succeed("grep 'sync-path \"/etc/keys' /etc/hotspare/cluster.kdl", "test -e /etc/nginx/conf.d/tls.conf", "nginx -t")
    await_ok()

with subtest("a mount over the directory, a disabled module, one node's own address and an unreadable file"):
    alpha.succeed(
        "mount -t tmpfs none /etc/nginx; touch /etc/nginx/nginx.conf",
        "rm /etc/apache2/mods-enabled/mpm_*.load",
        "sed -i 's/bind :8082/bind 192.0.2.1:8082/' /etc/haproxy/haproxy.cfg",
        "chmod 600 /etc/shop/shop.json",
    )
    log.info(reports("alpha has other mounts", "undone alpha.s change of /etc/apache2"))
    beta.wait_until_succeeds("grep 192.0.2.1 /etc/haproxy/haproxy.cfg && stat -c %a /etc/shop/shop.json | grep 600")
    cut_power(alpha, beta)
    log.info(reports("uses the earlier /etc/haproxy/haproxy.cfg", "uses the earlier /etc/shop/shop.json"))
