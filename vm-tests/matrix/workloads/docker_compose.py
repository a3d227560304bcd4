"""Docker Compose with `restart: always`."""

from ..workload import CANDIDATES, Workload
from . import _image

WORKLOAD = Workload(
    title="Docker Compose",
    request=_image.REQUEST,
    names_node=True,
    processes=_image.PROCESSES,
    kernels=CANDIDATES,
    test_packages=_image.PACKAGES,
    # The test kernel has neither overlayfs nor NAT.
    test_files={"/etc/docker/daemon.json": '{"storage-driver": "vfs", "bridge": "none", "iptables": false, "ip6tables": false}'},
    before_guide=lambda testbed: _image.import_image(testbed, "docker"),
)
