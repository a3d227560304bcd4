"""Steps that the NixOS scenarios share."""

from __future__ import annotations

from nixos_driver import DriverMachine

HOSTNAME_PAGE = """{ services.nginx.virtualHosts.default.locations."= /who".return = "200 $hostname"; }"""
# A lease that survives a busy test host.
LONG_LEASE = '{ services.hotspare.groups.default.outageBudget = "6s"; }'


def switch_command(system: str) -> str:
    return f"{system}/bin/switch-to-configuration switch"


def wait_until_healthy(primary: DriverMachine, timeout: int = 90) -> None:
    """Waits until the group runs on `primary` and could fail over."""
    primary.wait_for_unit("cluster-up.service", timeout=timeout)
    primary.wait_until_succeeds("hotspare status", timeout=timeout)


def switch_without_failover(systems: dict[str, str], primary: DriverMachine, *others: DriverMachine) -> None:
    """Switches all nodes, the primary last, and asserts that its gate stayed open."""
    gate = primary.get_unit_property("cluster-lease.service", "InvocationID")
    for node in (*others, primary):
        node.execute("systemctl is-system-running --wait")
        node.succeed(switch_command(systems[node.name]))
    wait_until_healthy(primary)
    assert primary.get_unit_property("cluster-lease.service", "InvocationID") == gate, "the switch restarted the group"
