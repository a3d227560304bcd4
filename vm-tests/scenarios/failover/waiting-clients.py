# A client that only waits for an answer hears that its server is gone as soon as the next one serves: after a power cut, and when the primary is
# cut off.
ASK = """printf '{"op":"connections","group":"default"}' | nc -NU /run/hotspare/control.sock"""
ADDRESSES = {"client4": "192.0.2.100", "client6": "2001:db8:1::100"}
start_all()
alpha.wait_for_unit("cluster-up.service")


def lose(one, how, other):
    """Clients of `one` wait when it is lost."""
    other.wait_until_succeeds(f"(hotspare status -v || true) | grep '{other.name} (ready)'")
    for name, address in ADDRESSES.items():
        client.succeed(f"systemd-run -q --collect --unit={name} nc {address} 80")
        other.wait_until_succeeds(f"{ASK} | grep -F '{address}'")
    how()
    other.wait_for_unit("cluster-up.service")
    for name in ADDRESSES:
        client.wait_until_fails(f"systemctl is-active {name}", timeout=10)


with subtest("the primary loses its power"):
    lose(alpha, alpha.crash, beta)

with subtest("the primary is cut off"):
    alpha.start()
    lose(beta, beta.block, alpha)
