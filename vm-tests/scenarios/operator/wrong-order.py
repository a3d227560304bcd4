# A node that was set up in the wrong order: daemons before their key and their user, the bus before both. What is missing is said once, and by
# `hotspare status`; when it is there the daemons are started, and nothing else.
DAEMONS = "hotspare-leased hotspare-arbiter hotspare-heartbeat"
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_for_unit("cluster-standby.target")


def start_in_vain(reason: str) -> None:
    beta.succeed(f"systemctl start --no-block {DAEMONS}")
    for daemon in DAEMONS.split():
        beta.wait_until_succeeds(f"systemctl is-failed {daemon}")
        t.assertEqual(beta.get_unit_property(daemon, "NRestarts"), "0")
    status, said = beta.execute("hotspare status 2>&1")
    t.assertEqual(status, 69)
    assert reason in said, said


def start_well() -> None:
    beta.succeed(f"systemctl start {DAEMONS}")
    beta.wait_until_succeeds("busctl get-property org.hotspare.Lease1 /org/hotspare/Lease1/group/default org.hotspare.Lease1 Role | grep standby")
    alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'")


with subtest("there is no key"):
    beta.succeed(f"systemctl stop {DAEMONS}; mv /etc/hotspare/node.key /root")
    start_in_vain("hotspare keygen")
    t.assertEqual(beta.succeed("journalctl -b -o cat -u hotspare-leased | grep -c 'no private key'").strip(), "1")
    beta.succeed("mv /root/node.key /etc/hotspare")
    start_well()

with subtest("there is no user, and the bus has read its rules without one"):
    beta.succeed(f"systemctl stop {DAEMONS} hotspare-health; userdel hotspare; systemctl reload dbus")
    start_in_vain("systemd-sysusers")
    beta.succeed("systemd-sysusers")
    start_well()
