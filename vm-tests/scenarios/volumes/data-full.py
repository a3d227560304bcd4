# A full volume moves nothing, status names it, and the service returns once there is space. Another failure still moves.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
# lab-unhealthy: the service cannot start on alpha
from data_site import DATA, SETUP, DataSite, run

EPOCH = "hotspare status --json | jq .groups[0].epoch"
DataSite(alpha, beta, witness)
run(alpha, f"{SETUP} --data {DATA} --size 40M")
alpha.wait_until_succeeds("hotspare status", timeout=120)
epoch = alpha.succeed(EPOCH)

with subtest("the service fails for lack of space"):
    alpha.copy_text("/root/precondition", f"head -c 1M /dev/zero > {DATA}/scratch\n")
    alpha.fail(f"cat /dev/zero > {DATA}/filler")
    alpha.fail("systemctl restart app")
    log.info(alpha.wait_until_succeeds(f"(! hotspare status) | grep -C 9 '{DATA} is full'"))

with subtest("it is restarted in place"):
    alpha.succeed(f"rm {DATA}/filler")
    alpha.wait_until_succeeds("hotspare status", timeout=90)
    t.assertEqual(alpha.succeed(EPOCH), epoch)

with subtest("a local fault moves the group"):
    alpha.fail("echo false > /root/precondition; systemctl restart app")
    beta.wait_for_unit("app.service", timeout=60)
