# Somebody logs in to Cockpit with a browser: the page says what `hotspare status` says, moves the service, and takes no name for markup. SHOTS=FOLDER
# keeps pictures of it.
# lab-stock: trixie cockpit chromium-driver sudo
import json
import os
import subprocess
from pathlib import Path

from browser import Browser
from packages import build, install, logins

HERE, BROWSER = "192.0.2.250", "http://192.0.2.4:9515"  # the driver of the lab, and a browser on the witness
NAME = "<img src=x onerror=document.title=666>"
SHOTS = os.environ.get("SHOTS")


def shot(name: str) -> None:
    if SHOTS:
        web.shot(Path(SHOTS) / f"{name}.png")


def enter() -> None:
    """Goes into the page, which Cockpit has in a frame."""
    web.enter("")
    web.wait("document.querySelector('iframe[name$=\"/hotspare\"]')", timeout=60)
    web.enter("iframe[name$='/hotspare']")


def log_in(node) -> None:
    """As an ordinary user of that machine, who may use sudo."""
    install(node, made, "hotspare-cockpit_*.deb")
    node.succeed("useradd -m -s /bin/bash -G sudo chief; echo 'chief:open sesame' | chpasswd; systemctl start cockpit.socket")
    web.open(f"https://{node.name}:9090/hotspare")
    web.wait("document.querySelector('#login-user-input')?.offsetParent", timeout=60)
    web.type("#login-user-input", "chief")
    web.type("#login-password-input", "open sesame")
    web.click("#login-button")
    enter()


def says(words: str, timeout: int = 60) -> None:
    web.wait(f"document.body.innerText.includes({json.dumps(words)})", timeout)


def press(button: str, result: str = "Done.") -> None:
    """Presses a button, says yes, and waits for what becomes of the command."""
    web.wait(f"document.querySelector('{button}')?.disabled === false")
    web.click(button)
    web.click("#yes")
    web.wait(f"document.querySelector('#result').textContent.startsWith({json.dumps(result)})", timeout=120)


def close() -> None:
    web.click("#no")


made = build("0.1.0")
start_all()
logins(alpha, beta, witness)
for node in (alpha, beta, witness):
    install(node, made)
subprocess.run(["ip", "addr", "replace", f"{HERE}/24", "dev", "br1"], check=True)
witness.succeed(f"systemd-run -q --unit=browser -p Environment=HOME=/root chromedriver --port=9515 --allowed-ips={HERE}")
witness.wait_until_succeeds("curl -sf http://127.0.0.1:9515/status")
web = Browser(BROWSER, "--no-sandbox")  # it is root there, on a machine that is thrown away
web.size(1280, 800)

with subtest("before there is a cluster"):
    log_in(alpha)
    says("This machine is not part of a cluster")

with subtest("it says what the command says, and a name is text"):
    alpha.succeed(f"hotspare setup alpha beta witness --address 192.0.2.100/24 --unit nginx.service --name '{NAME}'", timeout=180)
    for node in (alpha, beta):
        node.succeed("ip link add '<img>' type bridge; ip link set '<img>' up")
    alpha.succeed("sed -i 's|^    unit .*|&\\n    address \"203.0.113.9/24\" interface=\"<img>\"|' /etc/hotspare/cluster.kdl; hotspare push --yes", timeout=120)
    says("default runs on alpha, and beta can take over")
    says(f"Cluster {NAME}, seen from alpha")

with subtest("without rights he can look, and is told how to get them"):
    says("Limited access")
    t.assertEqual(web.run("return [...document.querySelectorAll('main button')].filter(button => !button.disabled).length"), 0)
    shot("limited")
    web.enter("")
    web.click(".ct-locked")
    web.wait("document.querySelector('#switch-to-admin-access-password')")
    web.type("#switch-to-admin-access-password", "open sesame")
    web.click("[role=dialog] .pf-m-primary")
    web.wait("!document.querySelector('[role=dialog]')", timeout=60)
    enter()

with subtest("a switchover by the button, and the picture of it"):
    press(".move")
    shot("dialog")
    close()
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    says("default runs on beta")
    web.wait("document.querySelector('figure svg circle')", timeout=60)
    web.click("summary")
    says("203.0.113.9/24 on <img>: claimed")
    says("everything is up")
    t.assertEqual(web.run("return [document.images.length, document.title, top.document.title.includes('666')]"), [0, "High availability", False])
    shot("protected")

with subtest("a volume is listed with its replicas and its last backup"):
    for node in (alpha, beta):
        install(node, made, "hotspare-volumes_*.deb")
    volume = 'volume raw { backing "/var/lib/raw.img"; create size="32MiB"; frontend socket; backup "/var/backups/raw"; }'
    alpha.succeed(f"sed -i 's|^    unit .*|&\\n    {volume}|' /etc/hotspare/cluster.kdl; hotspare push --yes", timeout=120)
    web.wait(r"/raw\s+0.03 GiB\s+-\s+alpha, beta\s+.+ on (alpha|beta)/.test(document.querySelector('.volumes').innerText)", timeout=90)
    says("default runs on beta, and alpha can take over")

with subtest("nothing moves by itself, until he says so"):
    press("#pause")
    close()
    says("PAUSED")
    beta.wait_until_succeeds("(hotspare status || true) | grep PAUSED")
    press("#pause")
    close()
    says("default runs on beta, and alpha can take over")

with subtest("this machine is out, and back"):
    press("#out")
    close()
    says("out for maintenance")
    alpha.succeed("test -e /var/lib/hotspare/out")
    web.wait("document.querySelector('#out').textContent.startsWith('End')")
    press("#out")
    close()
    says("default runs on beta, and alpha can take over")

with subtest("the other machine loses its power: what is missing, how long it took, and why a switchover is refused"):
    beta.crash()
    says("beta is unreachable")
    says("Journal unavailable: beta")
    shot("degraded")
    press(".move", "Failed")
    assert "beta" in web.run("return document.querySelector('#output').textContent")
    shot("refused")
    close()

with subtest("on a phone, and in the dark"):
    web.run("dispatchEvent(new CustomEvent('cockpit-style', { detail: { style: 'dark' } }))")
    web.size(375, 900)
    t.assertLessEqual(web.run("return document.documentElement.scrollWidth"), 375)
    shot("phone")
    web.size(1280, 800)

with subtest("cut off, and without its daemons"):
    witness.succeed("systemctl stop hotspare-arbiter")
    says("alpha reaches 1 of 3 voters")
    shot("cut-off")
    alpha.succeed("systemctl stop hotspare-leased hotspare-arbiter")
    says("systemctl start hotspare-leased")
    shot("dead")
    alpha.succeed("mv /usr/bin/hotspare /root")
    says("hotspare is not installed on this machine")
    alpha.succeed("mv /root/hotspare /usr/bin; systemctl start hotspare-leased hotspare-arbiter")
    witness.succeed("systemctl start hotspare-arbiter")
    says("default runs on alpha")

with subtest("a machine that only votes shows the same, and says where the buttons are"):
    log_in(witness)
    says("default runs on alpha, and no other node can take over")
    says("To switch over or pause failover, open Cockpit on alpha or beta")
    t.assertEqual(web.run("return [...document.querySelectorAll('main button')].filter(button => button.offsetParent).length"), 0)
    shot("witness")
web.close()
