"""BIND, queried over UDP."""

from ..workload import ADDRESS, Workload

WORKLOAD = Workload(
    title="BIND",
    request=f"dig +short +timeout=1 +tries=1 @{ADDRESS} node.example.test TXT | grep -oE 'alpha|beta'",
    names_node=True,
    processes="/usr/sbin/named ",
    optional_probe=True,
)
