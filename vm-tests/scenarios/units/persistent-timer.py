# A Persistent= timer does not repeat a run because its group moved, but still catches up on a run that no node did.
# lab-config: unit "report.timer"; outage-budget "10s"; hold-down "1s"
import os
import time

STAMP = "var/lib/systemd/timers/stamp-report.timer"
due = time.strftime("%H:%M UTC", time.gmtime(time.time() - 3600))
for node in (alpha, beta):
    units = node.root / "etc/systemd/system"
    (units / "report.timer").write_text(f"[Timer]\nOnCalendar={due}\nPersistent=yes\nAccuracySec=1ms\n")
    (units / "report.service").write_text("[Service]\nType=oneshot\nExecStart=touch /run/reported\n")
    (node.root / STAMP).parent.mkdir(parents=True, exist_ok=True)
    (node.root / STAMP).touch()
    os.utime(node.root / STAMP, (time.time() - 7200,) * 2)
start_all()

with subtest("the first primary catches up on the missed run"):
    alpha.wait_until_succeeds("test -e /run/reported")
    last_run = alpha.get_unit_property("report.timer", "LastTriggerUSec")
    beta.wait_until_succeeds("hotspare status && find /var/lib/hotspare/stamp-report.timer -mmin -30 | grep .")

with subtest("the next primary does not repeat it"):
    alpha.crash()
    beta.wait_for_unit("cluster-up.service")
    t.assertEqual(beta.get_unit_property("report.timer", "SubState"), "waiting")
    t.assertEqual(beta.get_unit_property("report.timer", "LastTriggerUSec"), last_run)
    beta.fail("test -e /run/reported")
