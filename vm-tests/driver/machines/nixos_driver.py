"""Models the machine class of the NixOS test driver, including the rules in which it differs from our own.

Commands return only standard output, waits poll once a second, and `wait_for_unit` gives up on an inactive unit when no job is
pending. Methods that the real driver lacks are missing here too. vm-tests/nixos/driver.py extends both in the same way.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable

from machine import MachineError, RequestedAssertionFailed, until
from nspawn import Nspawn

ENVIRONMENT = "[ ! -e /run/current-system ] || export PATH=/run/wrappers/bin:/run/current-system/sw/bin"
TIMEOUT = 60  # the real default of 900 s would only delay a failure


def retry(check: Callable[[], bool], timeout: int) -> None:
    if not until(lambda: check() or None, timeout, pause=1):
        raise RequestedAssertionFailed(f"action timed out after {timeout} seconds")


class DriverMachine:
    def __init__(self, backend: Nspawn) -> None:
        self._backend = backend
        self.name = backend.name

    @property
    def booted(self) -> bool:
        return self._backend.process is not None

    def start(self) -> None:
        self._backend.start()

    def crash(self) -> None:
        self._backend.crash()

    def shutdown(self) -> None:
        self._backend.shutdown()

    def wait_for_shutdown(self) -> None:
        self._backend.wait_for_shutdown()

    def log(self, msg: str) -> None:
        self._backend.log(msg)

    def send_monitor_command(self, command: str) -> str:
        """Supports the filter with which vm-tests/nixos/driver.py discards the frames of a network."""
        if added := re.fullmatch(r"object_add filter-redirector,id=cut(\d),netdev=vlan\1,outdev=sink\1", command):
            self._backend.block_network(int(added[1]))
        elif removed := re.fullmatch(r"object_del cut(\d)", command):
            self._backend.unblock_network(int(removed[1]))
        elif not re.fullmatch(r"chardev-(add null,id=|remove )sink\d", command):
            raise MachineError(f"the monitor command {command!r} is not modelled")
        return "(qemu) "

    def execute(self, command: str, check_return: bool = True, check_output: bool = True, timeout: int | None = 900) -> tuple[int, str]:
        status, output = self._backend.execute(f"exec 2>/dev/null; {ENVIRONMENT}; {command}", check_return, check_output, timeout)
        return status, output

    def _expect(self, success: bool, command: str, timeout: int | None) -> str:
        status, output = self.execute(command, timeout=timeout)
        if (status == 0) != success:
            raise RequestedAssertionFailed(f"{self.name}: `{command}` exited with status {status}\n{output}")
        return output

    def succeed(self, *commands: str, timeout: int | None = None) -> str:
        return "".join(self._expect(True, command, timeout) for command in commands)

    def fail(self, *commands: str, timeout: int | None = None) -> str:
        return "".join(self._expect(False, command, timeout) for command in commands)

    def _wait(self, success: bool, command: str, timeout: int) -> str:
        output = ""

        def check() -> bool:
            nonlocal output
            status, output = self.execute(command, timeout=timeout)
            return (status == 0) == success

        retry(check, timeout)
        return output

    def wait_until_succeeds(self, command: str, timeout: int = TIMEOUT) -> str:
        return self._wait(True, command, timeout)

    def wait_until_fails(self, command: str, timeout: int = TIMEOUT) -> str:
        return self._wait(False, command, timeout)

    def wait_for_file(self, filename: str, timeout: int = TIMEOUT) -> None:
        self._wait(True, f"test -e {filename}", timeout)

    def get_unit_property(self, unit: str, property: str) -> str:
        return self.succeed(f"systemctl show -P {property} {shlex.quote(unit)}").strip()

    def require_unit_state(self, unit: str, require_state: str = "active") -> None:
        if (state := self.get_unit_property(unit, "ActiveState")) != require_state:
            raise RequestedAssertionFailed(f'{self.name}: unit "{unit}" is {state}, not {require_state}')

    def wait_for_unit(self, unit: str, user: None = None, timeout: int = TIMEOUT) -> None:
        def check() -> bool:
            state = self.get_unit_property(unit, "ActiveState")
            if state == "failed":
                raise RequestedAssertionFailed(f'{self.name}: unit "{unit}" reached state "failed"')
            if state == "inactive" and "No jobs" in self.succeed("systemctl list-jobs 2>&1") and self.get_unit_property(unit, "ActiveState") == state:
                raise RequestedAssertionFailed(f'{self.name}: unit "{unit}" is inactive and there are no pending jobs')
            return state == "active"

        retry(check, timeout)
