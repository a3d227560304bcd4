# The initial sync of a large sparse file skips the ranges that are holes on both nodes, and no others.
# lab-config: volume "data" { backing "/run/data.img"; frontend "socket"; }; unit "writer.service"; outage-budget "6s"
from volumes import WRITER, create_copies, use_volume, wait_equal

# Offsets in MiB of data on the primary, and of stale data on the replica.
DATA, STALE = (100, 4099, 700_001), (101, 9000, 1_000_003)

for node, offsets in ((alpha, DATA), (beta, STALE)):
    node.start()
    use_volume(node, "writer", WRITER)
    node.succeed("truncate -s 1T /run/data.img")
    for offset in offsets:
        node.succeed(f"dd if=/dev/urandom of=/run/data.img bs=1M count=1 seek={offset} conv=notrunc")
witness.start()


def checksums(node):
    return [node.succeed(f"dd if=/run/data.img bs=1M count=1 skip={offset} status=none | sha256sum") for offset in (*DATA, *STALE)]


expected = checksums(alpha)
create_copies(alpha, beta)
alpha.wait_for_unit("cluster-up.service", timeout=60)
wait_equal(alpha, beta)  # reading 1 TiB would take far longer than this allows
t.assertEqual(checksums(beta), expected)
t.assertLess(int(beta.succeed("du -m /run/data.img").split()[0]), 100, "the replica is still sparse")
