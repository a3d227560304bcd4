"""HAProxy on both nodes. Only the address is exclusive."""

from ..oracle import Rule
from ..trial import Trial
from ..workload import ADDRESS, Workload


def address_avoids_dead_proxy(trial: Trial) -> None:
    primary = trial.primary()
    standby = trial.other(primary)
    standby.succeed("systemctl stop haproxy")
    statuses = trial.history.statuses[primary.name]
    trial.wait(lambda: not statuses[-1].value.ok and not statuses[-1].value.ready, Rule.TAKEOVER, "the standby to become ineligible", 15)
    primary.fail(f"hotspare switchover --to {standby.name}", timeout=150)
    standby.succeed("systemctl start haproxy")
    trial.expect_primary(primary)
    trial.fail_over(lambda node: node.succeed("systemctl stop haproxy"), lambda node: node.succeed("systemctl start haproxy"))


WORKLOAD = Workload(
    title="HAProxy",
    request=f"curl -fsS -m 1 -o /dev/null -w '%header{{x-proxy}}' http://{ADDRESS}/",
    names_node=True,
    crash="systemctl kill --signal=KILL haproxy",
    resume="systemctl kill --signal=CONT haproxy",
    extra_check=address_avoids_dead_proxy,
)
