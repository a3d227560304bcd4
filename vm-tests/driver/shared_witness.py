"""The life of two clusters that share a witness."""

from __future__ import annotations

from nspawn import Nspawn

FILE = "/etc/hotspare/cluster.kdl"


def setup_command(pair: tuple[Nspawn, Nspawn], witness: Nspawn, host: int) -> str:
    nodes = f"{pair[0].name} {pair[1].name} {witness.name} --witness {witness.name}"
    return f"hotspare setup {nodes} --unit nginx.service --address 192.0.2.{host}/24 --outage-budget 5s --yes"


def expect_ok(*nodes: Nspawn) -> None:
    for node in nodes:
        node.wait_until_succeeds("hotspare status > /run/screen && ! grep -E 'differs|down' /run/screen", 60)


def share(witness: Nspawn, first: tuple[Nspawn, Nspawn], second: tuple[Nspawn, Nspawn]) -> None:
    """Sets up, changes and dissolves two clusters of the same service, each while the other has to keep its vote."""
    one, two = first[0], second[0]
    setup_first, setup_second = setup_command(first, witness, 100), setup_command(second, witness, 101)
    one.succeed(setup_first, timeout=120)
    files = f"cat {FILE} /etc/hotspare/node.key"
    before = witness.succeed(files)

    assert "choose a different --name" in two.fail(f"{setup_second} --name nginx")
    two.succeed(setup_second, setup_second, timeout=120)
    two.succeed(f"""sed -i '/^group/a hold-down "2s"' {FILE}; hotspare push --yes""")
    assert witness.succeed("cat /etc/hotspare/clusters.d/nginx-2.kdl") == two.succeed(f"cat {FILE}")
    assert f"{second[1].name}, {witness.name}" in two.succeed("hotspare config list")
    for node in (one, two):
        assert "it votes in the clusters" in node.fail(f"hotspare rotate-key {witness.name} --yes")
    assert "cannot tell which cluster" in witness.succeed("""echo '{"op":"leave","keep":[]}' | hotspare node""")
    expect_ok(one, two)

    two.succeed("hotspare dissolve --yes", timeout=120)
    assert witness.succeed(files) == before
    assert "nginx-2" not in witness.wait_until_succeeds("hotspare status")
    expect_ok(one)

    two.succeed(setup_second, timeout=120)
    one.succeed("hotspare dissolve --yes", setup_first, timeout=120)
    expect_ok(one, two)
    for pair in (first, second):
        primary, standby = sorted(pair, key=lambda node: node.execute("systemctl is-active nginx")[0])
        primary.crash()
        standby.wait_for_unit("cluster-up.service", timeout=60)
