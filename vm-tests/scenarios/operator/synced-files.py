# `setup --copy-from` prepares the standby, and later changes follow without SSH. Nothing that differs there is lost.
# lab-packages: openssh-server openssh-client
# lab-slow: yes
import json

from data_site import run
from packages import logins

SETUP = "hotspare setup alpha beta witness --witness witness --address 192.0.2.100/24 --outage-budget 8s --unit nginx.service"
STATE = "/var/lib/hotspare-footprint"
FILES = "cd /etc; find shop -printf '%p %u %l %m\\n' -type f -exec cksum {} + | sort"


def await_copy():
    beta.wait_until_succeeds(f"""test "$({FILES})" = '{alpha.succeed(FILES).strip()}'""", timeout=30)


def await_degraded(text):
    witness.wait_until_succeeds(f"(! hotspare status -v) | grep -z 'DEGRADED.*{text}'", timeout=60)


for node in (alpha, beta, witness):
    for path in [*node.root.glob("etc/hotspare/*.*"), *node.root.glob("etc/systemd/system/*.wants/hotspare*")]:
        path.unlink()
start_all()
logins(alpha, beta, witness)
alpha.wait_for_unit("nginx.service")
for node in (alpha, beta):
    node.copy_text("/etc/nginx/conf.d/shop.conf", "include /etc/keys/tls.conf;\n")
alpha.succeed("mkdir -m 700 /etc/keys; echo 'ssl_session_timeout 7m;' > /etc/keys/tls.conf")

with subtest("a standby that cannot start is never OK"):
    run(alpha, SETUP)
    t.assertIn("cannot start", alpha.fail("hotspare status"))
    run(alpha, "hotspare dissolve --yes")

with subtest("a dry run names all changes, and the next run copies files and local units"):
    alpha.copy_text("/etc/systemd/system/shop.service", "[Service]\nExecStart=/usr/local/bin/shop\n")
    alpha.copy_text("/usr/local/bin/shop", "#!/bin/sh\ncat /etc/shop/a /etc/shop/b > /run/seen; exec sleep infinity\n")
    alpha.succeed("chmod +x /usr/local/bin/shop; useradd -r -u 700 shop; mkdir /etc/shop; cd /etc/shop; echo 1 | tee a b old; chown shop: a")
    beta.succeed("echo extra > /etc/nginx/conf.d/extra.conf")
    command = f"{SETUP} --unit shop.service --copy-from alpha"
    t.assertIn("beta: user shop and group shop will be created", run(alpha, f"{command} --dry-run"))
    beta.succeed("useradd -r -u 701 shop")
    t.assertIn("beta: /etc/nginx/conf.d/extra.conf will be removed", run(alpha, f"{command} --dry-run"))
    beta.fail("test -e /etc/shop")
    log.info(run(alpha, command))
    beta.succeed("nginx -t", f"grep extra {STATE}/backup/etc/nginx/conf.d/extra.conf.*", "stat -c %a /etc/keys | grep 700")

with subtest("a large change follows without SSH"):
    for node in (alpha, beta):
        node.succeed("systemctl stop ssh")
    alpha.succeed(
        "cd /etc/shop; echo 2 > a; chmod 600 a; rm old; install -d -o shop -m 750 new; ln -s /etc/shadow new/link",
        "cd /etc/shop/new; head -c 500K /dev/urandom > large; for n in $(seq 40); do echo $n > $n; done",
        r"printf '[Service]\nNice=3\n' | systemctl edit --stdin shop",
    )
    await_copy()
    beta.wait_until_succeeds("systemctl show -P Nice shop | grep 3")
    beta.fail(f"runuser -u hotspare ls {STATE}")
    for node in (alpha, beta):
        node.succeed("systemctl start ssh")

with subtest("4000 small files arrive within 30 s"):
    alpha.succeed("mkdir /etc/shop/many; cd /etc/shop/many; for n in $(seq 4000); do printf '%0200d' $n > $n; done")
    beta.wait_until_succeeds("test $(ls /etc/shop/many | wc -l) = 4000", timeout=30)
    alpha.succeed("rm -r /etc/shop/many")
    await_copy()

with subtest("a file that cannot be replaced leaves no half change, and does not hold up a later one"):
    beta.succeed("touch /etc/shop/new/leftover~")
    alpha.succeed("mv /etc/shop/new /root; echo stuck | tee /etc/shop/{a,new}")
    await_degraded("has undone")
    alpha.succeed("echo later > /etc/shop/other")
    beta.wait_for_file("/etc/shop/other", timeout=30)
    beta.wait_until_succeeds("grep 2 /etc/shop/a")
    alpha.succeed("echo 2 > /etc/shop/a; rm /etc/shop/new; mv /root/new /etc/shop")
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    beta.succeed("rm /etc/shop/new/leftover~")
    await_copy()

with subtest("an edit on the standby is kept, and holds back the rest of the change"):
    beta.succeed("echo own > /etc/shop/b")
    alpha.succeed("echo 3 | tee /etc/shop/{a,b}")
    await_degraded("keeps its own /etc/shop/b")
    beta.succeed("sleep 10; grep 2 /etc/shop/a; grep own /etc/shop/b")
    run(witness, "hotspare drift --copy-from alpha")
    await_copy()

with subtest("too much data is refused"):
    alpha.succeed("truncate -s 1T /etc/shop/dump")
    alpha.succeed("touch /etc/nginx/unrelated")
    await_degraded("keep it on a volume")
    beta.wait_for_file("/etc/nginx/unrelated", timeout=15)
    alpha.succeed("rm /etc/shop/dump")

with subtest("a takeover completes an interrupted change, and a returning node keeps its newer file"):

    def entries():
        request = json.dumps({"op": "footprint", "recipient": {}, "group": "default", "act": {"action": "list"}})
        return json.loads(json.loads(alpha.succeed(f"echo '{request}' | hotspare node 2>/dev/null"))["text"])["entries"]

    beta.succeed("systemctl stop hotspare-footprint; echo 4 > /etc/shop/a")
    old = entries()
    alpha.succeed("echo 4 | tee /etc/shop/{a,b,late}")
    steps = [{"path": it, "old": old[it], "new": entries()[it], "content": "NAo="} for it in ("/etc/shop/a", "/etc/shop/b")]
    beta.copy_text(f"{STATE}/default.change", json.dumps({"has_begun": True, "steps": steps}))
    alpha.crash()
    beta.wait_for_unit("cluster-up.service", timeout=40)
    t.assertEqual(beta.succeed("sleep 1; cat /run/seen; systemctl start hotspare-footprint"), "4\n4\n")
    alpha.start()
    await_degraded("keeps its own /etc/shop/late")
    run(witness, "hotspare drift /etc/shop --copy-from alpha")
    await_copy()
    alpha.succeed("sleep 15; test -e /etc/shop/late")

with subtest("a switchover takes a fresh edit along"):
    beta.wait_until_succeeds("hotspare status")
    run(beta, "echo 5 | tee /etc/shop/{a,b}; hotspare switchover")
    t.assertEqual(alpha.succeed("cat /run/seen"), "5\n5\n")
