# A group with a hundred addresses is up as soon as one with a few.
import re

MORE = "".join(f'    address "192.0.2.{n}/24" interface="eth1"\n' for n in range(101, 199))
for node in (alpha, beta, witness):
    file = node.root / "etc/hotspare/cluster.kdl"
    file.write_text(file.read_text().replace('    unit "nginx.service"\n', '    unit "nginx.service"\n' + MORE))
start_all()
alpha.wait_until_succeeds("(hotspare status -v || true) | grep 'candidates .*primary.*ready\\|candidates .*ready.*primary'")
leader, other = (alpha, beta) if "alpha (primary)" in alpha.succeed("hotspare status -v || true") else (beta, alpha)
leader.wait_for_unit("cluster-up.service")
leader.wait_until_succeeds(f"(hotspare status -v || true) | grep '{other.name} (ready)'")
other.wait_booted()
leader.crash()
other.wait_for_unit("cluster-up.service")
# Not from `status`: that tells the last thing that happened, which may be another one by then.
took = re.search(r"everything is up after (\d+) ms", other.wait_until_succeeds("journalctl -b -o cat -u hotspare-leased | grep 'everything is up after'"))
log.info(f"everything was up after {took[1]} ms")
t.assertEqual(other.succeed("ip -o addr show dev eth1 | grep -c '192.0.2.1[0-9][0-9]/32'").strip(), "99")
assert int(took[1]) < 1000
