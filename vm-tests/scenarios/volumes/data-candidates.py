# A file system that `setup --data` has made gets a replica on a new candidate, by a pushed edit and by `add-node`, which aligns the ids.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-spares: cloud
# lab-slow: yes
from data_site import BACKING, DATA, FILES, SETUP, DataSite, run

FILE = "/etc/hotspare/cluster.kdl"

site = DataSite(alpha, beta, witness)
for node in (witness, cloud):
    for path, text in FILES.items():
        (node.root / path).parent.mkdir(parents=True, exist_ok=True)
        (node.root / path).write_text(text)
cloud.start()
archive = alpha.succeed("tar -C /root -cz .ssh | base64 -w0")
cloud.succeed(f"echo {archive} | base64 -d | tar -C /root -xzm")
for node in (alpha, beta, witness):
    node.succeed("useradd --system --uid 801 shop; groupmod --gid 801 shop")
cloud.succeed("useradd --system --uid 802 shop")
alpha.succeed(f"chown shop {DATA}/blob")
run(alpha, f"{SETUP} --data {DATA} --size 40M")
witness.succeed("systemd-tmpfiles --create /etc/tmpfiles.d/devices.conf; systemctl daemon-reload")
site.candidates += (witness, cloud)


def take_over(node):
    alpha.wait_until_succeeds(f"hotspare switchover --to {node.name}", timeout=120)
    assert site.assert_intact() is node
    t.assertEqual(node.succeed(f"stat -c %s {BACKING}; stat -c %U {DATA}/blob").split(), [str(40 << 20), "shop"])


with subtest("one push makes the witness a candidate, and the service keeps running"):
    invocation = alpha.get_unit_property("app.service", "InvocationID")
    alpha.succeed(f"sed -i 's/candidates .*/& witness/' {FILE}")
    run(alpha, "hotspare push")
    witness.succeed(f"test -s {BACKING}")
    t.assertEqual(alpha.get_unit_property("app.service", "InvocationID"), invocation)
    take_over(witness)

with subtest("add-node adds a machine with other ids"):
    invocation = witness.get_unit_property("app.service", "InvocationID")
    run(alpha, "hotspare add-node cloud")
    t.assertEqual(witness.get_unit_property("app.service", "InvocationID"), invocation)
    take_over(cloud)

with subtest("remove-node removes the primary"):
    run(alpha, "hotspare remove-node cloud")
    assert site.assert_intact() is not cloud
