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
    before_guide=lambda testbed: _image.import_image(testbed, "docker"),
)
