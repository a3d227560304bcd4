"""A Podman quadlet."""

from ..workload import CANDIDATES, Workload
from . import _image

WORKLOAD = Workload(
    title="Podman quadlet",
    request=_image.REQUEST,
    names_node=True,
    processes=_image.PROCESSES,
    kernels=CANDIDATES,
    test_packages=_image.PACKAGES,
    before_guide=lambda testbed: _image.import_image(testbed, "podman"),
)
