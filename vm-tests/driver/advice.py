"""Runs the commands that `hotspare status` recommends, exactly as printed."""

from __future__ import annotations

import re
import shlex

from nspawn import Nspawn


def wait_for_action(node: Nspawn, words: str) -> str:
    """Waits until status on `node` has an action that contains `words`, and returns it."""
    return node.wait_until_succeeds(f"(hotspare status -v || true) | grep '^  action: ' | grep -F {shlex.quote(words)}", timeout=120)


def follow(node: Nspawn, words: str, last_status: int = 0) -> str:
    """Waits until status on `node` has an action that contains `words`, and runs its commands there. Returns the last output."""
    action = wait_for_action(node, words)
    assert set(re.findall(r"on (\S+), run", action)) <= {node.name}, action
    commands = re.findall(r"(?:run|then) `([^`]+)`", action)
    assert commands, action
    for command in commands:
        status, output = node.execute(command, timeout=240)
        # Like the last command, `config sync` reports a node that it cannot reach.
        expected = last_status if command == commands[-1] or "config sync" in command else 0
        assert status == expected, (command, status, output)
    return output
