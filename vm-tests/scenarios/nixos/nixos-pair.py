# A manual pair boots, is upgraded and takes over by command. A switch without hotspare stops the group cleanly.
# lab-slow: yes
# lab-unhealthy: hotspare has been removed from beta
import false_alarms
from fixtures.nixos_steps import HOSTNAME_PAGE, LONG_LEASE, switch_command, switch_without_failover, wait_until_healthy

keys = testbed.generate_keys()
del keys["witness"]
NODES = " ".join(f'{name} = {{ key = "{key}"; links = [ "192.0.2.{n}" ]; }};' for n, (name, key) in enumerate(keys.items(), 1))
PAIR = f"""{{ lib, ... }}: {{
  services.hotspare = {{ failover = "manual"; nodes = lib.mkForce {{ {NODES} }}; groups.default.onQuorumLoss = lib.mkForce "kill"; }};
  systemd.services.nginx.serviceConfig.ExecStop = "+/bin/sh -c 'sleep 7; touch /run/finished'";
}}"""


def build(*modules):
    return testbed.store.build_documented_flake(keys, [HOSTNAME_PAGE, LONG_LEASE, PAIR, *modules])


first, without = build(), build("{ lib, ... }: { services.hotspare.enable = lib.mkForce false; }")
testbed.store.update_package()
second = build()
testbed.install(first)
alpha.start()
beta.start()
wait_until_healthy(alpha)
switch_without_failover(second, alpha, beta)

with subtest("restarting the target moves nothing, and starting it undoes a stop"):
    alpha.succeed("systemctl restart hotspare.target")
    beta.succeed("systemctl stop hotspare.target; systemctl start hotspare.target")
    beta.wait_for_unit("cluster-standby.target", timeout=20)
    wait_until_healthy(alpha)

with subtest("an operator takes over after a power cut"):
    alpha.crash()
    beta.succeed("sleep 6")  # the outage budget
    beta.succeed("hotspare force --takeover-from alpha --yes", timeout=120)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    alpha.start()
    wait_until_healthy(beta)
    false_alarms.assert_none([testbed.machines[name] for name in keys])

with subtest("the service finishes its stop when hotspare is removed"):
    beta.succeed(switch_command(without["beta"]), "test -e /run/finished")
    beta.fail("systemctl is-active nginx hotspare-leased")
