"""Builds one configuration without and with the defaults that the options show.

crates/config/tests/nixos_defaults.rs checks that hotspare reads both alike.
"""

from __future__ import annotations

import json
from typing import Any


def minimal_options() -> dict[str, Any]:
    """Returns options with one element of every kind, to add to examples/workloads/common.nix."""
    return {
        "cluster": "demo",
        "heartbeat": {},
        "drill": {},
        "nodes": {"alpha": {"fence": [{"run": ["/bin/power"]}]}},
        "groups": {
            "default": {
                "services": ["web.service"],
                "addresses": [{"address": "192.0.2.77/24", "interface": "eth1", "attach": {"command": ["/bin/attach"]}}],
                "attach": {"command": ["/bin/attach"]},
                "volumes": {"data": {"backing": "/dev/vdb", "asynchronous": {"nodes": ["beta"]}, "backup": {"directory": "/var/backups/a"}}},
                **{kind: [{"tcp": "192.0.2.254:80"}] for kind in ("probes", "uplinks", "checks")},
            },
            "db": {"candidates": ["alpha", "beta"], "services": ["app.service"], "replica": {"service": "postgresql.service", "adapter": "postgresql"}},
        },
    }


def select(tree: Any, path: list[str]) -> list[Any]:
    """Returns the values at the path of an option, which may contain wildcards."""
    if not path:
        return [tree]
    children = tree if path[0] == "*" else [child for key, child in tree.items() if path[0] in (key, "<name>")]
    return [found for child in children for found in select(child, path[1:])]


def explicit_options(documented: list[dict[str, Any]]) -> dict[str, Any]:
    """Adds every value that a nullable option shows as its default to the minimal options."""
    options = minimal_options()
    for option in documented:
        if not option["type"].startswith("null or") or option["default"]["_type"] != "literalExpression" or option["default"]["text"] == "null":
            continue

        *path, key = option["name"].split(".")[2:]
        parents = select(options, path)
        assert parents, f"minimal_options() has no place for {option['name']}"
        for parent in parents:
            parent[key] = json.loads(option["default"]["text"].replace('" "', '", "'))
    return options
