"""A container image that is built locally: BusyBox's web server, with the node's name as its page."""

from ..testbed import Testbed
from ..workload import ADDRESS, CANDIDATES

PACKAGES = dict.fromkeys(CANDIDATES, "busybox-static")
REQUEST = f"curl -fsS -m 1 http://{ADDRESS}:8080/"
PROCESSES = "/busybox httpd"


def import_image(testbed: Testbed, engine: str) -> None:
    for name in CANDIDATES:
        testbed[name].succeed(
            "cd $(mktemp -d); cp /usr/bin/busybox .; hostname > index.html; "
            f"""tar -c . | {engine} import --change 'CMD ["/busybox", "httpd", "-f", "-p", "8080"]' - localhost/app"""
        )
