# `hotspare status` says the same on every node, the witness included: whether the service runs, whether it is protected, why not, and what to
# type. Its exit status says it to scripts.
# lab-unhealthy: nginx cannot start on alpha
import re

BROKEN = "printf '[Unit]\\nStartLimitBurst=1\\n[Service]\\nExecStartPre=/bin/sh -c \"! test -e /run/broken\"\\n' > /run/systemd/system/nginx.service.d/broken.conf"


def answer(node) -> tuple[int, str]:
    """As somebody at a terminal gets it: the exit status, and what comes before the table; a second more or less is the same."""
    status, text = node.execute("script -qec 'hotspare status' /dev/null")
    text = re.sub(r"\x1b\[[0-9;]*m|\r", "", text).split("\n  node")[0]
    return status, re.sub(r"[0-9:.]{8}|(in )?[0-9.]+ s\b|\bnow\b", "N", text)


def all_say(status: int, *words: str) -> str:
    """All nodes that are up, soon, the same."""
    nodes = [node for node in (alpha, beta, witness) if node.is_up()]
    asked = "script -qec 'hotspare status' /dev/null || true"
    for node in nodes:
        node.wait_until_succeeds(f"({asked}) | grep -F '{words[0]}'")
    said = {answer(node) for node in nodes}
    assert len(said) == 1, said
    (found, text), = said
    assert found == status and all(word in text for word in words), (found, text)
    for node in nodes:
        checked, line = node.execute("runuser -u nobody -- hotspare status --check")
        assert checked == status and line.startswith(("OK: ", "WARNING: ", "CRITICAL: ")[status]), (checked, line)
    return text


start_all()
for node in (alpha, beta):
    node.succeed(f"mkdir -p /run/systemd/system/nginx.service.d; {BROKEN}; systemctl daemon-reload")

with subtest("it serves, and somebody can take over"):
    alpha.wait_for_unit("cluster-up.service")
    all_say(0, "default runs on alpha, and beta can take over", "OK")
    alpha.wait_until_succeeds("hotspare status --json | jq -e '.answers[0].nodes[1].links == {all: 2, silent: []}'")

with subtest("what would happen is told by every node, before it happens"):
    for node in (alpha, beta, witness):
        said = node.succeed("hotspare what-if lost alpha")
        assert "default: beta would take over after 1." in said and "start nginx.service, 192.0.2.100/24" in said, said
        assert "alpha would remain primary" in node.succeed("hotspare what-if cut-off witness")
    assert "no node would take over: no quorum with 1 of 3 voters" in beta.succeed("hotspare what-if lost alpha witness")
    assert "unknown node" in beta.fail("hotspare what-if lost gamma 2>&1")

with subtest("nobody could take over"):
    beta.crash()
    text = all_say(1, "no standby: default runs on alpha", "DEGRADED", "beta is unreachable", "network of beta")
    alpha.succeed("hotspare status --json | jq -e '.answers[0] | .grade == \"unprotected\" and (.reasons | index(\"beta is unreachable\")) != null'")
    witness.succeed("hotspare status --json | jq -e '.[0].answers[0].grade == \"unprotected\"'")
    beta.start()
    all_say(0, "default runs on alpha, and beta can take over")

with subtest("moves are paused"):
    beta.succeed("hotspare pause")
    all_say(1, "PAUSED", "default runs on alpha", "hotspare resume")
    alpha.succeed("hotspare resume")
    all_say(0, "default runs on alpha, and beta can take over")

with subtest("it fails on both nodes: it runs nowhere, and the last line is what brings it back"):
    alpha.fail("touch /run/broken; systemctl reset-failed nginx.service; systemctl restart nginx.service")
    text = all_say(1, "no standby: default runs on beta", "nginx.service failed on alpha")
    assert "alpha -> beta, nginx.service failed, units started within" in beta.succeed("hotspare status || true")
    beta.succeed("touch /run/broken; systemctl kill -s KILL --kill-whom=main nginx.service")
    text = all_say(2, "default has failed on beta", "DOWN", "nginx.service failed on alpha (", "nginx.service failed on beta (")
    t.assertIn("action: on beta, check `journalctl -u nginx.service` and fix the cause", text)
    beta.succeed("rm /run/broken")
    all_say(1, "no standby: default runs on beta")

with subtest("a node without a majority says that it knows nothing of the others, and which daemon is gone"):
    alpha.block()
    alpha.wait_until_succeeds("(hotspare status || true) | grep '^CUT OFF  alpha reaches 1 of 3 voters'")
    alpha.unblock()
    beta.wait_until_succeeds("hotspare status --json | jq -e 'all(.groups[].voters[]; .answering)'")
    beta.succeed("systemctl stop hotspare-arbiter")
    beta.wait_until_succeeds("(hotspare status || true) | grep 'default runs on beta'")
    assert "hotspare-arbiter is not running, so beta has no vote" in beta.execute("hotspare status")[1]

with subtest("each daemon that is dead here is named, and who watches goes on seeing"):
    alpha.succeed("systemd-run -q --unit=watch -E PATH script -qfc 'stty cols 80 rows 24; hotspare status --watch' /tmp/screens")
    alpha.succeed("systemctl stop hotspare-leased hotspare-heartbeat")
    for how in ("", "--json"):
        said = alpha.execute(f"hotspare status {how}")[1]
        assert "hotspare-leased is not running" in said and "hotspare-heartbeat is not running" in said, said
    beta.succeed("systemctl start hotspare-arbiter")
    alpha.succeed("systemctl stop hotspare-arbiter")
    status, said = alpha.execute("hotspare status --check")
    assert status == 3 and "UNKNOWN: hotspare-leased and hotspare-arbiter are not running" in said, said
    alpha.wait_until_succeeds("grep UNKNOWN /tmp/screens")
    alpha.succeed(re.search("action: (.*)", said)[1])
    alpha.wait_until_succeeds("sed '1,/UNKNOWN/d' /tmp/screens | grep 'default runs on'")
