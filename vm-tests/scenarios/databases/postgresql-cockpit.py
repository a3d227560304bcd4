# The Cockpit page shows a database replica's sync state, lag and clone progress.
# lab-packages: postgresql-17 openssh-server cockpit chromium-driver
# lab-slow: yes
from databases import situations
from browser import Browser
from nspawn import sh
from databases.replicated import TIMEOUT
from databases.replicated_postgresql import Postgresql

DRIVER = "192.0.2.250"


def await_row(pattern):
    web.wait(f"[...document.querySelectorAll('tbody tr')].some(row => /{pattern}/.test(row.innerText))", TIMEOUT)


db = Postgresql([alpha, beta, witness], client)
situations.start(db)

alpha.succeed("useradd -m -s /bin/bash admin; echo admin:secret | chpasswd; systemctl start cockpit.socket")
sh("ip", "address", "replace", f"{DRIVER}/24", "dev", "br1")
witness.succeed(f"systemd-run -q -E HOME=/root chromedriver --port=9515 --allowed-ips={DRIVER}")
witness.wait_until_succeeds("curl -sf http://127.0.0.1:9515/status")
web = Browser("http://192.0.2.4:9515", "--no-sandbox")
web.open("https://alpha:9090/cockpit/@localhost/hotspare/index.html")
web.wait("document.querySelector('#login-user-input')?.offsetParent", 60)
web.type("#login-user-input", "admin")
web.type("#login-password-input", "secret")
web.click("#login-button")

with subtest("a replica that is in sync has a lag"):
    await_row(r"beta.*\(in sync, lag \d+ KiB\)")

with subtest("a clone has a progress"):
    beta.crash()
    db.await_in_sync(alpha)
    db.discard_log(alpha)
    with situations.slow_links(alpha):
        beta.start()
        await_row(r"beta.*\(cloning, \d+ %")
    await_row(r"beta.*\(in sync")
web.close()
