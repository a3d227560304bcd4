"""Saves a release's node requests, replies and state files as golden files. See tests/released/README.md."""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from nspawn import Nspawn

EXCHANGES = "var/log/exchanges"
RECORDER = f"""set -o pipefail
file=/{EXCHANGES}/$EPOCHREALTIME-${{SSH_CLIENT%% *}}
sh -c "$SSH_ORIGINAL_COMMAND" < <(exec tee "$file.in" 2>/dev/null) | tee "$file.out"
"""
STATE = "var/lib/hotspare{/*.pin,/moves,-arbiter/*/*.register,-keep/last-good} run/hotspare-session/watch.json"
REPLY_BYTES_MAX = 8000  # leaves out journals
TAGS = ("op", "act", "action", "is")


def variant_of(request: dict[str, Any]) -> str:
    """Names the operation that produces a request's reply, such as volume-survey."""
    action = request.get("act") or request.get("action")
    if not isinstance(action, dict):
        return request["op"]
    if "request" in action:
        return variant_of(action["request"])
    return f"{request['op']}-{action.get('act') or action['action']}"


def features(value: Any, path: str) -> set[str]:
    """Lists the variants and fields that a JSON value has, with their types."""
    if isinstance(value, str) and value.startswith(('{"', '[{"')) and "\n" not in value:
        return features(json.loads(value), path)
    if isinstance(value, dict):
        path = next((f"{path}/{value[tag]}" for tag in TAGS if isinstance(value.get(tag), str)), path)
        return {path}.union(*(features(item, key if key == "recipient" else f"{path}.{key}") for key, item in value.items()))
    if isinstance(value, list):
        return {path}.union(*(features(item, path) for item in value))
    return {f"{path}:{type(value).__name__}"}


def add_examples(file: Path, lines: list[str]) -> None:
    """Adds the lines to a file, and keeps only those that have a feature which all shorter ones lack."""
    seen: set[str] = set()
    kept = []
    for line in sorted([*lines, *(file.read_text().splitlines() if file.exists() else [])], key=len):
        if new := features(json.loads(line), "") - seen:
            seen |= new
            kept.append(f"{line}\n")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("".join(sorted(kept)))


def fetch(node: Nspawn, patterns: str) -> dict[str, bytes]:
    """Returns the files that match shell patterns, which are relative to the root directory."""
    copy = f"for file in {patterns}; do test ! -f $file || echo $file:$(base64 -w0 $file); done"
    lines = (line.rpartition(":") for line in node.succeed(f"cd /; {copy}").splitlines())
    return {name: base64.b64decode(content) for name, _, content in lines}


class Capture:
    """Records the SSH commands of nodes that have not booted yet."""

    def __init__(self, directory: Path, nodes: Sequence[Nspawn]) -> None:
        self.directory = directory
        self.nodes = nodes
        for node in nodes:
            (node.root / EXCHANGES).mkdir()
            (node.root / "usr/local/lib/record").write_text(RECORDER)
            (node.root / "etc/ssh/sshd_config.d/record.conf").write_text("ForceCommand bash /usr/local/lib/record\n")

    def save_exchanges(self, released: Sequence[Nspawn]) -> None:
        """Saves what the nodes that run the release have sent since the last call."""
        requests = []
        for node in self.nodes:
            files = fetch(node, f"{EXCHANGES}/*")
            node.succeed(f"rm -f /{EXCHANGES}/*")
            for name in (name.removesuffix(".in") for name in files if name.endswith(".in")):
                request = files[f"{name}.in"].decode().partition("\n")[0]
                reply = files[f"{name}.out"].decode().strip().rpartition("\n")[2]
                if request and any(name.endswith(f".{caller.number}") for caller in released):
                    requests.append(request)
                if reply.startswith('{"is":') and node in released and len(reply) <= REPLY_BYTES_MAX:
                    self.save_reply(variant_of(json.loads(request)), reply)
        add_examples(self.directory / "requests.jsonl", requests)

    def save_reply(self, operation: str, reply: str) -> None:
        """Saves a reply under the name of its operation if its text is a JSON object, whose type depends on that."""
        name = operation if reply.startswith('{"is":"text","text":"{') else "other"
        add_examples(self.directory / f"replies/{name}.jsonl", [reply])

    def save_state(self, node: Nspawn) -> None:
        """Saves the state files of a node that runs the release."""
        for path, content in fetch(node, STATE).items():
            self.save(Path(path).name, content)
        for image in node.root.glob("var/lib/hotspare-volumes/*.img"):
            content = image.read_bytes()
            self.save("volume.superblocks", content[content.index(b"hotspvol") :][:8192])

    def save(self, name: str, content: bytes) -> None:
        """Saves one state file, unless an earlier node or scenario has provided it."""
        file = self.directory / "state" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        if not file.exists():
            file.write_bytes(content)
