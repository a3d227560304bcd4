"""Reads the executable code blocks of a guide: those with `on=MACHINE,...` after the language."""

from __future__ import annotations

import re
import textwrap
from dataclasses import dataclass

from cluster import REPO

BLOCK = re.compile(r"^ *```(\w+) on=(\S+)(?: file=(\S+))?\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
APT_INSTALL = re.compile(r"^apt install (.*)\n", re.MULTILINE)
CONDA_INSTALL = re.compile(r"^micromamba create -y -c conda-forge -p (\S+) (\S+)\n", re.MULTILINE)


@dataclass(frozen=True)
class Step:
    """Shell commands, the contents of `file`, or (in the language `kdl`) the new definition of the group."""

    language: str
    machines: list[str]
    file: str
    text: str


class Guide:
    def __init__(self, name: str) -> None:
        self.steps: list[Step] = []
        # The test machines have no uplink, so lines that install packages are applied to their images before they boot.
        self.packages: dict[str, list[str]] = {}
        self.conda_packages: list[tuple[str, str, str]] = []  # machine, prefix and package
        self.example = REPO / f"kdl-examples/workloads/{name}.kdl"
        for language, machines, file, indented in BLOCK.findall((REPO / f"docs/guides/{name}.md").read_text()):
            text = textwrap.dedent(indented)
            for machine in machines.split(","):
                self.packages.setdefault(machine, []).extend(" ".join(APT_INSTALL.findall(text)).split())
                self.conda_packages += [(machine, prefix, package) for prefix, package in CONDA_INSTALL.findall(text)]
            if text := CONDA_INSTALL.sub("", APT_INSTALL.sub("", text)):
                self.steps.append(Step(language, machines.split(","), file, text))


def group_words(config: str) -> list[str]:
    """Returns the words of a configuration's group without comments and layout, for comparison."""
    return re.findall(r"[^\s;]+", re.sub(r"\s//.*", "", config[config.index('group "') :]))
