"""Turns the output of the demo into the README's animation, in real time and without the journal's timeline.

Usage: make demo | python3 xtask/record_demo.py > target/demo.svg && mv target/demo.svg docs/images/
"""

import re
import sys
import time
from html import escape
from typing import NamedTuple

CHARACTER_WIDTH = 7.9
LINE_HEIGHT = 17
MARGIN = 16
FINAL_PAUSE_SECONDS = 15
COLOURS = {"== ": "#79c0ff", "OK |Outage: ": "#56d364", "DEGRADED ": "#e3b341", r"\w+# ": "#ffffff"}


class Line(NamedTuple):
    seconds: float
    text: str


def excerpt(lines: list[Line]) -> list[Line]:
    """Drops the output of the build and the timeline."""

    def position(prefix: str) -> int:
        for index, line in enumerate(lines):
            if line.text.startswith(prefix):
                return index
        sys.exit(f"cannot record the demo: no line starts with {prefix!r}\nCheck that `make demo` succeeds.")

    return lines[position("== Booting") : position("== Timeline")] + lines[position("The client saw") :]


def render(lines: list[Line]) -> str:
    start = lines[1].seconds  # skips the wait for the boot
    duration = lines[-1].seconds - start + FINAL_PAUSE_SECONDS
    width = round(max(len(line.text) for line in lines) * CHARACTER_WIDTH) + 2 * MARGIN
    height = len(lines) * LINE_HEIGHT + 2 * MARGIN

    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" xml:space="preserve">',
        "<style>text { font: 13px Menlo, Consolas, monospace; white-space: pre }</style>",
        f'<rect width="{width}" height="{height}" rx="8" fill="#161b22"/>',
    ]
    for row, line in enumerate(lines, start=1):
        colour = next((colour for pattern, colour in COLOURS.items() if re.match(pattern, line.text)), "#b1bac4")
        timing = f'keyTimes="0;{max(line.seconds - start, 0) / duration:.4f}" dur="{duration:.2f}s" repeatCount="indefinite"'
        reveal = f'<animate attributeName="opacity" values="0;1" calcMode="discrete" {timing}/>'
        elements.append(f'<text x="{MARGIN}" y="{MARGIN + row * LINE_HEIGHT}" fill="{colour}">{escape(line.text)}{reveal}</text>')

    return "\n".join([*elements, "</svg>"])


if __name__ == "__main__":
    print(render(excerpt([Line(time.monotonic(), text.rstrip()) for text in sys.stdin])))
