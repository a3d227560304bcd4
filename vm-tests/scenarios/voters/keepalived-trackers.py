# Adoption carries over a sync group's tracked process with its parameters, and refuses the checks that cannot pass.
# lab-packages: openssh-server haproxy
# lab-slow: yes
from fixtures import keepalived_pair
from fixtures.keepalived_pair import FILE, HAS_ADDRESS

TEXT = """vrrp_track_process app {
    process /usr/bin/sleep 1000.5
    weight -20
}
vrrp_sync_group all {
    group {
        web
        mail
    }
    track_process {
        app
    }
    NOTIFY
}
""" + "".join(
    f"""vrrp_instance {name} {{
    interface eth1
    virtual_router_id {host}
    @alpha priority 110
    @beta priority 100
    virtual_ipaddress {{
        192.0.2.{host}/24
    }}
}}
"""
    for name, host in (("web", 100), ("mail", 101))
)
NOTIFY = 'notify_master "/usr/bin/systemctl start app"\nnotify_backup "/usr/bin/systemctl stop app"'
SETUP = "hotspare setup alpha beta --adopt --address-failover --outage-budget 6s 2>&1"


def configure(notify):
    for node in (alpha, beta):
        node.copy_text("/etc/systemd/system/app.service", "[Service]\nExecStart=/usr/bin/sleep 1000.5\n")
        node.copy_text(FILE, TEXT.replace("NOTIFY", notify))
        node.succeed("systemctl daemon-reload; systemctl stop keepalived; systemctl start app")
    for node in (alpha, beta):
        node.succeed("systemctl start keepalived")
        alpha.wait_until_succeeds(HAS_ADDRESS)


keepalived_pair.start(alpha, beta)

with subtest("a tracked service that only the master runs is refused"):
    configure(NOTIFY)
    beta.wait_until_fails("systemctl is-active app")
    log.info(output := alpha.fail(SETUP))
    t.assertIn("the tracked process app fails on beta", output)

with subtest("a check that times out on every node is refused"):
    configure("")
    log.info(output := alpha.fail(f"{SETUP} --check '/usr/bin/sleep 2'"))
    t.assertRegex(output, "sleep 2.* fails on every candidate: timed out after 1000 ms")
    alpha.succeed(f"{SETUP} --dry-run --check '/usr/bin/sleep 2 timeout=5s'")

with subtest("the addresses move when the process ends, although the program runs with other parameters"):
    log.info(alpha.succeed(SETUP, timeout=200))
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    alpha.succeed("systemd-run -q /usr/bin/sleep 100005; systemctl stop app")
    beta.wait_until_succeeds(HAS_ADDRESS, timeout=60)
    alpha.succeed("systemctl start app")
    alpha.wait_until_succeeds("hotspare status", timeout=60)
