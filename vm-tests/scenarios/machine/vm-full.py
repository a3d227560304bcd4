# The disk of the machine that leads is full to its last byte: nothing moves for that, its voter goes on writing down who leads, it boots and may lead again.
# A service that cannot write any more fails, and is up where there is room.
# lab-machines: alpha
# lab-config: unit "notes.service"; hold-down "1s"
# lab-unhealthy: alpha's disk is full
from machine_leads import SLOW, machine_leads, turns

# Writes where it is told to; the disk comes into it later.
NOTES = """[Service]
ExecStart=/bin/bash -c 'while :; do date > $$(cat /run/notes 2> /dev/null || echo /run/note) || exit 1; sleep 0.1; done'
"""
FILL = "fallocate -l $(df --output=avail -B1 / | tail -n 1) /var/full || true; ! cat /dev/zero 2> /dev/null >> /var/full; sync; ! echo more 2> /dev/null > /var/more"
RENEWED = "cat /run/hotspare-arbiter/lab/default.json"  # a voter writes it anew with each renewal

for node in (alpha, beta):
    node.start()
    node.copy_text("/etc/systemd/system/notes.service", NOTES)
    node.succeed("systemctl daemon-reload")
machine_leads(alpha, beta, witness, client)


def leads(node, other) -> None:
    node.wait_for_unit("cluster-up.service", timeout=SLOW)
    client.wait_until_succeeds(f"tail -n 1 /tmp/who | grep -x {node.name}", timeout=SLOW)
    node.wait_until_succeeds(f"(hotspare status -v || true) | grep '{other.name} (ready)'", timeout=SLOW)


with subtest("full: nothing moves, for several renewals"):
    alpha.succeed(FILL)
    for _ in range(4):
        seen = witness.succeed(RENEWED).strip()
        witness.wait_until_fails(f"{RENEWED} | grep -xF '{seen}'", timeout=SLOW)
    assert "primary     alpha (epoch 1" in beta.succeed("hotspare status -v || true")
    said = alpha.execute("hotspare doctor")[1]
    assert "BAD   disk: the arbiter cannot write to /var/lib/hotspare-arbiter: No space left on device" in said, said

with subtest("handed over and back: its voter writes down who leads"):
    alpha.succeed("hotspare switchover")
    leads(beta, alpha)
    alpha.wait_until_succeeds("journalctl -o cat | grep 'default: recorded beta as lease holder in epoch 2'", timeout=SLOW)
    beta.succeed("hotspare switchover")
    leads(alpha, beta)

with subtest("without power, and back with the full disk: it stands by, and leads when the other one is gone"):
    alpha.crash()
    beta.wait_for_unit("cluster-up.service", timeout=SLOW)
    alpha.start()
    leads(beta, alpha)
    alpha.succeed("sync; ! echo more 2> /dev/null > /var/more")
    beta.crash()
    alpha.wait_for_unit("cluster-up.service", timeout=SLOW)
    beta.start()
    leads(alpha, beta)

with subtest("its service has to write there: it fails, and is up on the other node"):
    alpha.succeed("echo /var/note > /run/notes")
    beta.wait_for_unit("cluster-up.service", timeout=SLOW)
    alpha.wait_until_succeeds("hotspare events | grep 'to hand over to beta: notes.service (exit-code) failed permanently'")

with subtest("clients had answers from one at a time"):
    t.assertEqual(turns(client, beta), ["alpha", "beta", "alpha", "beta", "alpha", "beta"])
