"""A headless Chromium, driven by the W3C's WebDriver protocol, which chromedriver speaks: as somebody with a mouse and a keyboard."""

from __future__ import annotations

import base64
import json
import urllib.error
import urllib.request
from pathlib import Path

from machine import MachineError, until

# Without the last ones it asks its makers' servers, which no lab reaches.
FLAGS = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update --disable-sync"
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"  # the key of an element, by the standard


class Browser:
    def __init__(self, driver: str, flags: str = "") -> None:
        """`driver`: where chromedriver listens."""
        self.session = ""
        options = {"args": [*FLAGS.split(), *flags.split()]}
        wanted = {"alwaysMatch": {"acceptInsecureCerts": True, "goog:chromeOptions": options, "unhandledPromptBehavior": "ignore"}}
        self.driver = driver
        self.session = f"/{self._call('POST', '', {'capabilities': wanted})['sessionId']}"

    def _call(self, method: str, path: str, body: dict | None = None):
        data = None if method in ("GET", "DELETE") else json.dumps(body or {}).encode()
        request = urllib.request.Request(f"{self.driver}/session{self.session}{path}", data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=120) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            told = json.load(error)["value"]
            raise MachineError(f"{method} {path}: {told['error']}: {told['message'].splitlines()[0]}") from error

    def open(self, url: str) -> None:
        self._call("POST", "/url", {"url": url})

    def run(self, script: str, *arguments):
        """What the JavaScript returns, in the page or the frame."""
        return self._call("POST", "/execute/sync", {"script": script, "args": list(arguments)})

    def wait(self, script: str, timeout: float = 30):
        """Until the JavaScript expression is true."""
        found = until(lambda: self.run(f"return {script}") or None, timeout, 0.1)
        if found is None:
            raise MachineError(f"not within {timeout} s: {script}; the page says: {self.text()}")
        return found

    def text(self) -> str:
        return self.run("return document.body ? document.body.innerText : ''")

    def _find(self, css: str) -> str:
        return self._call("POST", "/element", {"using": "css selector", "value": css})[ELEMENT]

    def click(self, css: str) -> None:
        self._call("POST", f"/element/{self._find(css)}/click")

    def type(self, css: str, text: str) -> None:
        self._call("POST", f"/element/{self._find(css)}/value", {"text": text})

    def enter(self, css: str) -> None:
        """Goes into a frame; without one, out of all."""
        self._call("POST", "/frame", {"id": {ELEMENT: self._find(css)} if css else None})

    def size(self, width: int, height: int) -> None:
        self._call("POST", "/goog/cdp/execute", {"cmd": "Emulation.setDeviceMetricsOverride", "params": {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}})

    def shot(self, path: Path) -> None:
        path.write_bytes(base64.b64decode(self._call("GET", "/screenshot")))

    def close(self) -> None:
        self._call("DELETE", "")
