# Drills on a live cluster: a planned move, a power cut, a cut link and a killed lease client end with the outage that a client has measured. Nothing
# begins in a degraded cluster or without consent, and a cut link heals although whoever cut it is gone.
# lab-stock: trixie
import json

from packages import nginx_cluster

start_all()
nginx_cluster(alpha, beta, witness)


def judged(node, what: str, leads: tuple[str, str]) -> None:
    """The newest result is of this drill. How long an outage may be here is for a quiet machine to say."""
    last = json.loads(node.succeed("hotspare drill --list --json"))[-1]
    log.info(f"{what}: out for {last['outage_ms']} of {last['allowed_ms']} ms, {last['failed']} of {last['asked']} questions failed; {last['story']}")
    t.assertEqual((last["what"], last["from"], last["to"], last["why"], last["protected"]), (what, *leads, None, True), last)
    t.assertEqual(last["passed"], last["outage_ms"] <= last["allowed_ms"])
    assert last["asked"] > 50 and (last["failed"] > 0 or what == "daemon"), last


def begin(node, words: str) -> None:
    """In a unit: the operator's terminal may be gone before it ends."""
    node.succeed(f"systemd-run -q --unit=drill -p RemainAfterExit=yes -p SuccessExitStatus=1 hotspare drill {words} --yes")


def ended(node) -> None:
    node.wait_until_succeeds("systemctl show -p SubState --value drill | grep -x exited", timeout=90)
    log.info(node.succeed("journalctl -b -u drill -o cat --no-pager | tail -n 3; systemctl stop drill"))


with subtest("it says what it would do, and does nothing without consent"):
    status, said = witness.execute("hotspare drill power 2>&1 </dev/null", timeout=60)
    log.info(said)
    assert status == 64 and "--yes" in said and "alpha loses power" in said and "nginx.service" in said and "witness polls 192.0.2.100:80" in said, said
    log.info(witness.succeed("hotspare drill link --dry-run", timeout=60))
    alpha.succeed("systemctl is-active cluster-up.service")
    t.assertEqual(witness.succeed("hotspare drill --list --json").strip(), "[]")

with subtest("a planned move, there and back"):
    begin(witness, "switchover")
    ended(witness)
    judged(witness, "switchover", ("alpha", "beta"))
    alpha.succeed("systemctl is-active cluster-up.service")
    witness.succeed("journalctl -b MESSAGE_ID=499ce38c799648f19e96c0ad28fe2a58 HOTSPARE_GROUP=default | grep 'drill switchover: outage'")

with subtest("the lease client dies, and nothing moves"):
    begin(beta, "daemon")
    ended(beta)
    judged(beta, "daemon", ("alpha", "alpha"))

with subtest("the leading node hears nothing and says nothing for a while"):
    begin(witness, "link")
    ended(witness)
    judged(witness, "link", ("alpha", "beta"))

with subtest("nobody cuts himself off"):
    assert "On alpha or witness, run: hotspare drill link default" in beta.fail("hotspare drill link --yes 2>&1", timeout=60)

with subtest("the power cut: the node boots by itself, and stands by"):
    begin(witness, "power")
    beta.wait_for_shutdown()
    alpha.wait_for_unit("cluster-up.service")  # a container boots within its lease, and would go on leading
    beta.start()
    ended(witness)
    judged(witness, "power", ("beta", "alpha"))

with subtest("a cut link heals, though the command, the daemons and the very process that cut it were killed in the middle"):
    begin(witness, "link")
    witness.wait_until_fails("ping -c 1 -W 0.2 alpha")
    witness.succeed("systemctl kill -s KILL drill")
    alpha.succeed("systemctl kill -s KILL hotspare-leased hotspare-arbiter")
    beta.wait_until_succeeds("systemctl is-active cluster-up.service")
    with subtest("no other drill begins meanwhile, and who asked for one every month hears of it"):
        witness.copy_text("/etc/hotspare/notify", '#!/bin/sh\necho "$(id -un) $HOTSPARE_EVENT $HOTSPARE_GROUP: $HOTSPARE_TEXT" >/tmp/told\n')
        witness.succeed("chmod 755 /etc/hotspare/notify")
        witness.fail("systemctl start hotspare-drill.service")
        told = witness.succeed("cat /tmp/told")
        assert told.startswith("hotspare drill default: drill switchover: drill not started: the status of default is not OK"), told
    witness.fail("ping -c 1 -W 0.2 alpha")
    alpha.succeed("systemctl kill -s KILL hotspare-drill-fault")
    witness.wait_until_succeeds("ping -c 1 -W 0.2 alpha", timeout=3)
    witness.wait_until_succeeds("hotspare status", timeout=60)
