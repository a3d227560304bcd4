# `add-node`, `remove-node`, `replace-node` and a pushed edit change the candidates of a group with two volumes, one of them declared.
# lab-packages: openssh-server openssh-client jq
# lab-spares: cloud
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"; outage-budget "10s"; hold-down "1s"
# lab-slow: yes
from data_site import refuse, run
from packages import logins
from volumes import WRITER, acknowledged, make_copies, nothing_is_lost, wait_equal, wait_writes

FILE, IMAGE = "/etc/hotspare/cluster.kdl", "/var/lib/data.img"
SITE = "/etc/nginx/sites-enabled/default"
LOG = 'volume "log" { backing "/var/lib/log.img"; create size="32MiB"; frontend "socket"; }'


def push(text):
    alpha.copy_text(FILE, text)
    run(alpha, "hotspare push")


def wait_in_sync(primary, standby):
    for volume in ("data", "log"):
        wait_equal(primary, standby, volume=volume, timeout=120)


make_copies(alpha, beta)
start_all()
cloud.copy_text("/etc/systemd/system/writer.service", WRITER)
cloud.copy_text(SITE, alpha.succeed(f"cat {SITE}"))
cloud.succeed("systemctl daemon-reload")
logins(alpha, beta, witness, cloud)
wait_equal(alpha, beta)
push(alpha.succeed(f"cat {FILE}").replace('unit "writer.service"', f'{LOG}; unit "writer.service"'))
wait_in_sync(alpha, beta)
writer = alpha.get_unit_property("writer.service", "InvocationID")

with subtest("volume grow edits a declared size, and returns when the volume has it"):
    refuse(beta, "hotspare volume grow log --size 16M", "at least")
    run(beta, "hotspare volume grow log --size 48M")
    witness.succeed(f"grep 'create size=\"48MiB\"' {FILE}")
    alpha.succeed(f"hotspare volume status log --json | jq -e '.bytes > {47 << 20}'")
    refuse(beta, "hotspare volume grow log --size 40M", "cannot shrink")
    wait_in_sync(alpha, beta)

with subtest("add-node refuses a backing with data, and otherwise returns when the replicas are in sync"):
    cloud.succeed(f"echo precious > {IMAGE}")
    refuse(alpha, "hotspare add-node cloud", "is not empty")
    cloud.succeed(f"grep -x precious {IMAGE}; rm {IMAGE}")
    run(alpha, "hotspare add-node cloud")
    alpha.succeed("hotspare volume status data --json | jq -e 'any(.copies[]; .node == \"cloud\" and .in_sync)'")
    wait_in_sync(alpha, cloud)
    t.assertEqual(alpha.get_unit_property("writer.service", "InvocationID"), writer)
    with_cloud = alpha.succeed(f"cat {FILE}")

with subtest("remove-node hands the group over, and keeps the disks"):
    run(alpha, "hotspare switchover --to cloud")
    wait_writes(cloud)
    wait_in_sync(cloud, alpha)
    run(alpha, "hotspare remove-node cloud")
    cloud.succeed(f"test -s {IMAGE}; ! systemctl is-active hotspare-replicate@data")
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    alpha.succeed("hotspare switchover --to alpha")
    nothing_is_lost(alpha, acknowledged(cloud))
    writer = alpha.get_unit_property("writer.service", "InvocationID")

with subtest("one push replaces a candidate with an empty machine"):
    cloud.succeed("rm -r /var/lib/{data,log}.img /var/lib/hotspare-{replicate,gate}/*")
    push(with_cloud.replace('candidates "alpha" "beta"', 'candidates "alpha"'))
    wait_in_sync(alpha, cloud)
    t.assertEqual(alpha.get_unit_property("writer.service", "InvocationID"), writer)

with subtest("a reinstalled candidate gets its replicas after replace-node"):
    cloud.succeed("systemctl stop 'hotspare*' 'cluster*'; rm -r /var/lib/{data,log}.img /var/lib/hotspare-replicate/*; hotspare keygen --force")
    run(alpha, "hotspare replace-node cloud")
    wait_in_sync(alpha, cloud)
    wait_writes(alpha)
    run(alpha, "hotspare switchover")
    nothing_is_lost(cloud, acknowledged(alpha))
