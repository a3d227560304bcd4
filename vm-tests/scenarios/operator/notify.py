# Somebody is told, once, whatever node it is that can tell: of a move, of an outage on all nodes, and that all is well again.
TELL = "#!/bin/sh\ntest ! -e /run/mail-is-down || exit 75\necho \"told: $HOTSPARE_EVENT $HOTSPARE_GROUP $HOTSPARE_FROM $HOTSPARE_NODE\"\necho \"$HOTSPARE_TEXT\"\n"
SAID = "journalctl -o cat --no-pager -u hotspare-notify"
PAGE = "[Service]\nType=oneshot\nEnvironmentFile=/run/hotspare-notify-%N/event.env\nExecStart=/etc/hotspare/notify\nStandardOutput=append:/var/log/paged\n"


start_all()
alpha.wait_for_unit("cluster-up.service")
alpha.wait_until_succeeds("hotspare status")
assert "/usr/share/doc/hotspare/notify" in alpha.fail("hotspare notify --test 2>&1")
for node in (alpha, beta, witness):
    node.copy_text("/etc/hotspare/notify", TELL)
    assert "page.service is not installed" in node.fail("hotspare notify --unit page --test 2>&1")
    node.copy_text("/etc/systemd/system/page.service", PAGE)
    node.succeed("printf '[Service]\\nEnvironment=ON=moved,down\\n' | systemctl edit --stdin hotspare-notify@page")
    node.succeed("chmod 755 /etc/hotspare/notify; systemctl enable --now hotspare-notify hotspare-notify@page")
    node.wait_until_succeeds("test -e /run/hotspare-notify/default -a -e /run/hotspare-notify-page/default")

with subtest("a unit gets each of many events at once; one that would miss some is refused"):
    alpha.succeed("for n in $(seq 8); do hotspare notify --unit page --test || exit; done")
    t.assertEqual(alpha.succeed("cat /var/log/paged; : > /var/log/paged").count("told: test"), 8)
    assert "Type=oneshot" in alpha.fail("hotspare notify --unit nginx --test 2>&1")
    t.assertEqual(alpha.execute("runuser -u nobody -- hotspare notify --unit page --test")[0], 77)

with subtest("the primary loses its power: the other one tells of the move, and that nothing could take over"):
    beta.succeed("touch /run/mail-is-down")
    alpha.crash()
    beta.wait_until_succeeds(f"{SAID} | grep 'cannot send the .moved. notification.*retrying'")
    beta.succeed("systemctl stop hotspare-notify; rm /run/mail-is-down; systemctl start hotspare-notify")
    beta.wait_until_succeeds(f"{SAID} | grep -x 'told: moved default alpha beta'")
    beta.wait_until_succeeds(f"{SAID} | grep 'told: degraded default'")
    assert "no standby" in beta.succeed(SAID)

with subtest("both are gone: the witness tells"):
    beta.crash()
    witness.wait_until_succeeds(f"{SAID} | grep 'told: down default'")
    assert "network of alpha and beta" in witness.succeed(SAID)
    witness.wait_until_succeeds("grep '^action: check the power and network of alpha and beta' /var/log/paged")

with subtest("they are back, and one of them says so"):
    alpha.start()
    beta.start()
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    witness.wait_until_succeeds(f"{SAID} | grep 'told: back default'")
    events = [line.split()[1] for node in (alpha, beta, witness) for line in node.succeed(SAID).splitlines() if line.startswith("told: ")]
    t.assertEqual([events.count(event) for event in ("degraded", "down", "back")], [1, 1, 1], events)

with subtest("the unit was started for the events that were chosen for it"):
    t.assertEqual(beta.succeed("grep ^told: /var/log/paged"), "told: moved default alpha beta\n")
    t.assertEqual(witness.succeed("grep ^told: /var/log/paged").split(), ["told:", "down", "default"])

with subtest("another node reports a takeover by one that has no hook"):
    old, new = (alpha, beta) if alpha.execute("hotspare-lease show default")[0] == 0 else (beta, alpha)
    new.succeed("systemctl stop hotspare-notify hotspare-notify@page")
    witness.wait_until_succeeds("hotspare status --json | grep lacks_notifier")
    old.crash()
    witness.wait_until_succeeds(f"{SAID} | grep -x 'told: moved default {old.name} {new.name}'")
