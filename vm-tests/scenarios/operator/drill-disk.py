# A volume comes to a group that runs already, and `hotspare drill disk` has its disk answer nothing for a while: the role moves, nothing that was
# acknowledged is lost, and the copy comes back by itself.
# lab-stock: trixie
# lab-slow: yes
import json
import shutil

from packages import built, install, nginx_cluster
from volumes import WRITER, acknowledged, nothing_is_lost, wait_equal, wait_writes

start_all()
made = nginx_cluster(alpha, beta, witness)

with subtest("a volume and a service that writes to it, by the words of the manual"):
    for node in (alpha, beta):
        install(node, made, "hotspare-volumes_*.deb")
        shutil.copy2(built() / "examples/lab-volume", node.root / "usr/bin")
        node.copy_text("/etc/systemd/system/writer.service", WRITER)
        node.succeed("truncate -s 64M /var/lib/data.img")
    alpha.succeed(r"""sed -i 's|^group .*|&\n    volume "data" { backing "/var/lib/data.img"; frontend "socket"; }\n    unit "writer.service"|' /etc/hotspare/cluster.kdl""")
    t.assertIn("hotspare volume create data", alpha.fail("hotspare push --yes 2>&1", timeout=120))
    alpha.succeed("hotspare volume create data --first; systemctl start hotspare-replicate@data; systemctl start cluster-standby.target", timeout=60)
    beta.succeed("hotspare volume create data; systemctl start hotspare-replicate@data", timeout=60)
    wait_writes(alpha)
    wait_equal(alpha, beta)
    alpha.succeed("hotspare drift --accept /var/lib")  # the writer records its acknowledged writes there, outside the volume
    witness.wait_until_succeeds("hotspare status", timeout=90)

with subtest("the disk answers nothing: the other node leads, with everything; then the copy is made equal, and counts"):
    witness.succeed("systemd-run -q --unit=drill -p RemainAfterExit=yes -p SuccessExitStatus=1 hotspare drill disk --client 192.0.2.100 --yes")
    beta.wait_for_unit("cluster-up.service", timeout=60)
    nothing_is_lost(beta, acknowledged(alpha))
    witness.wait_until_succeeds("systemctl show -p SubState --value drill | grep -x exited", timeout=150)
    last = json.loads(witness.succeed("hotspare drill --list --json"))[-1]
    log.info(f"out for {last['outage_ms']} of {last['allowed_ms']} ms; {last['story']}")
    t.assertEqual((last["what"], last["from"], last["to"], last["why"], last["protected"]), ("disk", "alpha", "beta", None, True), last)
    t.assertEqual(last["passed"], last["outage_ms"] <= last["allowed_ms"])
