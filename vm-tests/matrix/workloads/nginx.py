"""nginx with one page per node."""

from ..workload import ADDRESS, Workload

WORKLOAD = Workload(
    title="nginx",
    request=f"curl -fsS -m 1 http://{ADDRESS}/?$N",
    names_node=True,
    processes="nginx: (master|worker)",
    default_budget=True,
    optional_probe=True,
)
