# Runs before each scenario in a NixOS test, and makes the NixOS driver's machines behave like those of vm-tests/driver.
import base64
import shlex
import time

machines = list(driver.machines)
_Machine: "Any" = type(machines[0])
_driver_execute = _Machine.execute
_TIMEOUT = 120
# Scenarios run shell commands as transient units, which have no usable default PATH on NixOS.
_INHERIT_PATH = 'systemd-run() { command systemd-run --setenv=PATH "$@"; }'
# As in vm-tests/driver/machine.py.
_NO_ANSWER = {124: "timed out", 126: "is not executable", 127: "was not found"}
_CHECK_PIPELINE = """trap 'for status in "${PIPESTATUS[@]}"; do case $status in 124|126|127) exit $status; esac; done' EXIT"""


def _execute(self, command, *args, **kwargs):
    """Includes standard error in the output, and flushes the journal before a command reads it."""
    if "journalctl" in command or "hotspare events" in command:
        command = f"timeout 5 journalctl --sync || true\n{command}"
    return _driver_execute(self, f"exec 2>&1; {_INHERIT_PATH}; {command}", *args, **kwargs)


def _execute_failing(self, command, timeout):
    """Runs a command that is expected to fail. Unlike the NixOS driver, it does not accept one that hangs or cannot be run."""
    status, output = self.execute(f"{_CHECK_PIPELINE}; {command}" if "|" in command else command, timeout=timeout)
    assert status not in _NO_ANSWER, f"{self.name}: `{command}` {_NO_ANSWER[status]} (exit code {status})\n{output}"
    return status, output


def _fail(self, *commands, timeout=None):
    outputs = []
    for command in commands:
        status, output = _execute_failing(self, command, timeout)
        assert status != 0, f"{self.name}: `{command}` unexpectedly succeeded\n{output}"
        outputs.append(output)
    return "".join(outputs)


def _poll(self, command, success, timeout):
    """Polls faster than the NixOS driver's one second, which is about as long as a lease."""
    deadline = time.monotonic() + timeout
    while True:
        started = time.monotonic()
        status, output = self.execute(command, timeout=timeout) if success else _execute_failing(self, command, max(timeout, 30))
        if (status == 0) == success:
            return output
        assert time.monotonic() < deadline, f"{self.name}: `{command}` still exits with status {status} after {timeout} s\n{output}"
        time.sleep(min(2, 0.05 + 2 * (time.monotonic() - started)))  # leaves a slow machine time for its own work


def _wait_for_unit(self, unit, timeout=_TIMEOUT):
    """Keeps waiting when no job is pending, because a group's units start only once the node has the lease."""
    _poll(self, f"systemctl show -P ActiveState {shlex.quote(unit)} | grep -Ex 'active|failed'", True, timeout)
    self.fail(f"systemctl is-failed {shlex.quote(unit)}")


def _block(self, networks):
    """Makes QEMU discard all frames. The driver's own `block` drops the carrier, which the guest would notice."""
    for network in networks:
        self.send_monitor_command(f"chardev-add null,id=sink{network}")
        self.send_monitor_command(f"object_add filter-redirector,id=cut{network},netdev=vlan{network},outdev=sink{network}")


def _unblock(self, networks):
    for network in networks:
        self.send_monitor_command(f"object_del cut{network}")
        self.send_monitor_command(f"chardev-remove sink{network}")


def _set_frozen(self, frozen):
    """Freezes systemd, the daemons and the groups. Pausing QEMU would also stop the clock that expires the lease."""
    self.succeed(f"echo {frozen:d} | tee /sys/fs/cgroup/{{init.scope,hotspare.slice,cluster.slice}}/cgroup.freeze")


def _reboot(self):
    self.shutdown()
    self.start()
    self.execute("systemctl is-system-running --wait")


def _copy_text(self, path, text):
    encoded = base64.b64encode(text.encode()).decode()
    self.succeed(f"echo {encoded} | base64 -d > {shlex.quote(path)}; sync {shlex.quote(path)}")


_Machine.execute = _execute
_Machine.fail = _fail
_Machine.wait_for_unit = _wait_for_unit
_Machine.wait_until_succeeds = lambda self, command, timeout=_TIMEOUT: _poll(self, command, True, timeout)
_Machine.wait_until_fails = lambda self, command, timeout=_TIMEOUT: _poll(self, command, False, timeout)
_Machine.wait_for_file = lambda self, path, timeout=_TIMEOUT: _poll(self, f"test -e {shlex.quote(path)}", True, timeout)
_Machine.block = lambda self: _block(self, (1, 2))
_Machine.unblock = lambda self: _unblock(self, (1, 2))
_Machine.block_network = lambda self, network: _block(self, (network,))
_Machine.unblock_network = lambda self, network: _unblock(self, (network,))
_Machine.freeze = lambda self: _set_frozen(self, True)
_Machine.thaw = lambda self: _set_frozen(self, False)
_Machine.reboot = _reboot
_Machine.copy_text = _copy_text
