"""An rsync daemon on both nodes of an OCFS2 file system. Each request writes through one address and reads through the other."""

from machines import uml_ocfs2

from ..testbed import Testbed
from ..workload import ADDRESS, CANDIDATES, Workload

SECOND_ADDRESS = "192.0.2.101"
# After SIGTERM, rsync waits for the server to answer, and the client would miss the service's return.
RSYNC = "timeout --signal=KILL 3 rsync --contimeout=1"
TARGET = """<target iqn.2026-01.test.example:shared>
    backing-store /srv/shared.img
</target>
"""


def export_disk(testbed: Testbed) -> None:
    testbed["storage"].copy_text("/etc/tgt/conf.d/shared.conf", TARGET)
    testbed["storage"].succeed("truncate --size 512M /srv/shared.img", "systemctl restart tgt")


def wait_until_both_serve(testbed: Testbed) -> None:
    for name, address in (("beta", ADDRESS), ("alpha", SECOND_ADDRESS)):
        testbed[name].wait_until_succeeds(f"ip address show to {address} | grep .", 90)


WORKLOAD = Workload(
    title="OCFS2",
    request=f"echo $N > /tmp/sent && {RSYNC} --inplace --fsync /tmp/sent rsync://{ADDRESS}/files/$N"
    f" && {RSYNC} -I rsync://{SECOND_ADDRESS}/files/$N /tmp/received && cmp /tmp/sent /tmp/received",
    stored=f"rsync -rI --exclude=.check rsync://{ADDRESS}/files/ /tmp/stored && cat /tmp/stored/*",
    crash="systemctl kill --signal=KILL rsync",
    test_packages={"storage": "tgt"},
    kernels=CANDIDATES,
    kernel_modules=uml_ocfs2.modules,
    fences_itself=True,
    storage_delay=14,  # o2cb's timeout in the guide
    before_guide=export_disk,
    after_guide=wait_until_both_serve,
)
