# `hotspare doctor` on a healthy node, and then with one thing after the other that stands in the way; the rows of the table
# "your unit is" of docs/configuration.md, on the real systemd.
# lab-config: unit "once.service"; unit "lazy.service"; unit "inst@one.service"; unit "shop.target"
# lab-unhealthy: beta's voter is stopped, and its configuration differs
import json


def unit(node, name, text):
    node.succeed(f"printf '{text}' > /etc/systemd/system/{name}")


for node in (alpha, beta):
    node.start()
    unit(node, "once.service", "[Service]\\nType=oneshot\\nRemainAfterExit=yes\\nExecStart=touch /run/once\\nExecStop=rm /run/once\\n")
    unit(node, "lazy.service", "[Service]\\nExecStart=sleep infinity\\n")
    unit(node, "inst@.service", "[Service]\\nExecStart=sleep infinity\\n[Install]\\nWantedBy=multi-user.target\\n")
    unit(node, "worker.service", "[Service]\\nExecStart=sleep infinity\\n")
    unit(node, "shop.target", "[Unit]\\nWants=worker.service\\n")
    node.succeed("systemctl daemon-reload")
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")
for node in (alpha, beta):
    node.wait_until_succeeds("hotspare status --json | jq -e 'all(.groups[].voters[]; .answering)'")


def doctor(node, wanted=None):
    status, text = node.execute("hotspare doctor --json")
    found = {f"{finding['grade']} {finding['what']}: {finding['text']}" for finding in json.loads(text)}
    for words in [wanted] if wanted else []:
        assert any(words in line for line in found), (words, sorted(found))
    return status, found


with subtest("a healthy node: nothing is bad"):
    for node in (alpha, beta):
        status, found = doctor(node)
        t.assertEqual(status, 0, sorted(found))
        for words in ("fine systemd: version", "fine key:", "on eth1, MTU 1500", "fine clock:", "fine disk: a synced write takes", "fine voter: all voters are reachable", "identical on all reachable nodes", "fine daemon: hotspare-leased.service is running", "fine unit: lazy.service is suitable for a group", "nginx.service is enabled in multi-user.target"):
            assert any(words in line for line in found), (words, sorted(found))
    assert "ok    key" in alpha.succeed("hotspare doctor")

with subtest("enabled elsewhere, a oneshot, an instance: they run with the role and only there"):
    alpha.succeed("systemctl enable inst@one.service; test -e /run/once; systemctl is-active nginx once lazy inst@one")
    beta.succeed("systemctl start nginx.service")  # skipped, which is no failure
    beta.fail("systemctl is-active nginx once lazy inst@one")
    doctor(alpha, "fine unit: inst@one.service is enabled in multi-user.target")

with subtest("what a unit brings along: members of a target end with the role, and what else only the role needs is named"):
    alpha.succeed("grep cluster-default.slice /proc/$(systemctl show -P MainPID worker.service)/cgroup")
    beta.succeed("systemctl start worker.service")
    beta.fail("systemctl is-active worker.service")
    unit(beta, "helper.service", "[Service]\\nExecStart=sleep infinity\\n")
    for need in ("Wants", "Requires"):
        beta.succeed(f"mkdir -p /etc/systemd/system/lazy.service.d; printf '[Unit]\\n{need}=helper.service\\n' > /etc/systemd/system/lazy.service.d/more.conf; systemctl daemon-reload; systemctl start helper.service")
        if need == "Wants":
            doctor(beta, 'bad unit: helper.service is started by lazy.service but does not stop with the group: add unit "helper.service" before it')
    # What the service cannot do without ends with the role; what ran before it was known to belong there is found.
    t.assertEqual(doctor(beta)[0], 0)
    beta.wait_until_fails("systemctl is-active helper.service", timeout=15)
    beta.succeed("systemctl start helper.service")
    beta.fail("systemctl is-active helper.service")
    beta.succeed("rm -r /etc/systemd/system/lazy.service.d/more.conf /etc/systemd/system/helper.service; systemctl daemon-reload")

with subtest("a socket in front of a unit that is not listed"):
    unit(alpha, "lazy.socket", "[Socket]\\nListenStream=/run/lazy.sock\\n[Install]\\nWantedBy=sockets.target\\n")
    alpha.succeed("systemctl daemon-reload; systemctl enable lazy.socket")
    t.assertIn("cluster-primary", alpha.get_unit_property("lazy.socket", "PartOf"))
    alpha.succeed("systemctl disable lazy.socket; rm /etc/systemd/system/lazy.socket; systemctl daemon-reload")

with subtest("a oneshot that is over when it is done, a masked unit, an endless stop"):
    beta.succeed("sed -i /RemainAfterExit/d /etc/systemd/system/once.service; echo TimeoutStopSec=infinity >> /etc/systemd/system/inst@.service; sed -i 's/^TimeoutStopSec.*//; s/^\\[Service\\]/[Service]\\nTimeoutStopSec=infinity/' /etc/systemd/system/inst@.service; mv /etc/systemd/system/lazy.service /root; ln -s /dev/null /etc/systemd/system/lazy.service; systemctl daemon-reload")
    status, found = doctor(beta, "bad unit: once.service is a oneshot service that does not stay active")
    t.assertEqual(status, 1)
    doctor(beta, "bad unit: lazy.service is masked")
    doctor(beta, "warn unit: inst@one.service has a stop timeout of infinity")
    beta.succeed("rm /etc/systemd/system/lazy.service; mv /root/lazy.service /etc/systemd/system; systemctl daemon-reload")

with subtest("a process outside the slice that has the address"):
    alpha.succeed("systemd-run -q --unit=stranger nc -lk 192.0.2.100 99")
    alpha.wait_until_succeeds("ss -Hnlt src 192.0.2.100 | grep :99")
    doctor(alpha, "(nc) listens on 192.0.2.100 outside cluster-default.slice")
    alpha.succeed("systemctl stop stranger")

with subtest("no ssh, a small MTU, another file, a daemon that is off, a voter that is silent"):
    doctor(beta, "warn firewall: the ports to and from alpha were not tested")
    beta.succeed("ip link set eth2 mtu 1200")
    doctor(beta, "eth2 (198.51.100.2) has an MTU of 1200")
    beta.succeed("ip link set eth2 mtu 1500; sed -i '/^node .beta/s/ key=/ room=9&/' /etc/hotspare/cluster.kdl; hotspare apply --no-reload; systemctl restart hotspare-heartbeat")
    alpha.wait_until_succeeds("hotspare doctor | grep 'warn  configuration: differs on beta'")
    beta.succeed("systemctl stop hotspare-arbiter")
    doctor(beta, "bad daemon: hotspare-arbiter.service is not running: systemctl enable --now hotspare.target")
    alpha.wait_until_succeeds("hotspare doctor | grep 'warn  voter: beta is unreachable'")

with subtest("where it cannot look it says so"):
    status, text = client.execute("hotspare doctor")
    t.assertEqual(status, 78, text)
    status, text = alpha.execute("runuser -u nobody -- hotspare doctor")
    assert "private key" in text and "run as root" in text, text
