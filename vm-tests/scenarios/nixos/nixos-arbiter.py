# A machine that only votes: small, and enough for two nodes to survive the loss of one.
# lab-slow: yes
start_all()
alpha.wait_for_unit("cluster-primary.target")
beta.wait_until_succeeds("hotspare status --json | grep '\"ready\": true'")

with subtest("nothing but the arbiter runs there"):
    witness.require_unit_state("hotspare-arbiter.service")
    witness.fail("systemctl cat hotspare-leased.service")

with subtest("what it needs besides its libraries is small"):
    program = witness.succeed("readlink -f $(type -P hotspare-arbiter)").strip()
    size = int(witness.succeed(f"du -sb $(dirname {program})/.. | cut -f 1"))
    assert size < 100_000_000, f"{size} bytes"

with subtest("it keeps the admitted configuration when a change is unsafe"):
    file = "/etc/hotspare/clusters.d/lab"
    is_saved = f"cmp /etc/static/hotspare/clusters.d/lab.kdl {file}.last-good"
    witness.wait_until_succeeds(is_saved, timeout=20)
    witness.succeed(f"sed -i '/^cluster /s/lab/renamed/' {file}.kdl; systemctl restart hotspare-arbiter")
    witness.succeed("journalctl -u hotspare-arbiter | grep 'renaming the cluster'", "systemctl start hotspare-keep", is_saved)

with subtest("its vote counts"):
    alpha.crash()
    beta.wait_for_unit("cluster-primary.target")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
