"""LVM on LUKS, with one upload to nginx per request."""

from ..oracle import Rule, Violation
from ..trial import Trial
from ..workload import ADDRESS, CANDIDATES, Workload

URL = f"http://{ADDRESS}/"
SECRET = "a text that must never reach a disk unencrypted"


def only_the_primary_has_plaintext(trial: Trial) -> None:
    trial.testbed["client"].succeed(f"curl -fsS -X PUT -d '{SECRET}' {URL}secret")
    trial.primary().succeed("sync /srv/logs/access.log")
    trial.isolate_primary()
    primary = trial.primary()
    if primary.execute(f"grep -q '{SECRET}' /dev/shop/uploads && grep -q 'PUT /secret' /srv/logs/access.log")[0] != 0:
        raise Violation(Rule.WORKLOAD, f"the logical volumes on {primary.name} lack the upload or its log entry")
    if mappings := trial.other(primary).succeed("dmsetup ls | sed '/^No devices/d'"):
        raise Violation(Rule.WORKLOAD, f"the standby has mappings: {mappings}")
    for name in CANDIDATES:
        if trial.testbed[name].execute(f"grep -q '{SECRET}' /dev/vdb")[0] != 1:
            raise Violation(Rule.WORKLOAD, f"the disk of {name} is unreadable or has plaintext")


WORKLOAD = Workload(
    title="LVM on LUKS",
    request=f"curl -fsS -m 1 -X PUT -d $N {URL}$N",
    stored=rf"""curl -fsS {URL} | sed -nE 's|^<a href="([0-9]+)".*|{URL}\1|p' | xargs curl -fsS -w '\n'""",
    processes="nginx: (master|worker)",
    kernels=CANDIDATES,
    extra_check=only_the_primary_has_plaintext,
)
