"""Two timers whose jobs call a web server on the client. The client is served while the frequent job keeps calling."""

import time

from ..oracle import Rule, Violation
from ..testbed import Testbed
from ..trial import Trial
from ..workload import CANDIDATES, Workload

SERVER = """log_format job $arg_node;
server { listen 192.0.2.4:80; root /var/www/html; access_log /tmp/job-$arg_job job; return 204; }
"""


def start_server(testbed: Testbed) -> None:
    testbed["client"].copy_text("/etc/nginx/conf.d/jobs.conf", SERVER)
    testbed["client"].succeed("systemctl restart nginx")


def persistent_timer_fires_once(trial: Trial) -> None:
    """Makes the daily job due, lets it run, and then moves the group to a node that did not run it."""
    client, primary = trial.testbed["client"], trial.primary()
    client.succeed("rm -f /tmp/job-report")
    due = time.strftime("%T UTC", time.gmtime(time.time() + 8))
    for name in CANDIDATES:
        trial.testbed[name].succeed(f"sed -i 's/=daily/={due}\\nAccuracySec=10ms/' /etc/systemd/system/report.timer; systemctl daemon-reload")
    client.wait_for_file("/tmp/job-report")
    trial.switch_over()
    trial.isolate_primary()
    if (runs := client.succeed("cat /tmp/job-report").split()) != [primary.name]:
        raise Violation(Rule.WORKLOAD, f"the daily job ran on {runs}")


WORKLOAD = Workload(
    title="Timers",
    request="timeout 1.3 sh -c 'rm -f /tmp/job-poll; until grep -s -m 1 . /tmp/job-poll; do sleep 0.1; done'",
    names_node=True,
    active_test="systemctl is-active --quiet poll.timer",
    crash="timeout 20 sh -c 'until systemctl kill --signal=KILL --kill-whom=main poll.service; do sleep 0.1; done'",
    client_delay=1,
    test_packages={"client": "nginx"},
    # The frequent job runs every second, and long enough to be killed.
    test_files={
        "/etc/systemd/system/poll.timer.d/test.conf": "[Timer]\nOnCalendar=*:*:*\nAccuracySec=10ms\n",
        "/etc/systemd/system/poll.service.d/test.conf": "[Unit]\nStartLimitIntervalSec=0\n[Service]\nExecStart=sleep 0.3\n",
    },
    before_guide=start_server,
    extra_check=persistent_timer_fires_once,
    omitted_faults=("crash-loop", "hang"),
)
