# A guest agent freezes the file system on a volume and then the one below it. The service continues, even without a pause.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
import time

from data_site import DATA, SETUP, DataSite, run
from fixtures.frozen_disks import attach_disk, frozen
from fixtures.hiccups import protected, undisturbed

attach_disk(alpha)
site = DataSite(alpha, beta, witness)
run(alpha, f"{SETUP} --data {DATA} --size 64M")
protected(alpha, beta)
with undisturbed(alpha, beta, "app"):
    alpha.succeed(f"findmnt -n -o SOURCE {DATA} | grep ^/dev/loop && fsfreeze --freeze {DATA}")
    try:
        with frozen(alpha):
            time.sleep(20)
    finally:
        alpha.succeed(f"fsfreeze --unfreeze {DATA}")
alpha.succeed("journalctl -o cat -u 'hotspare-replicate@*' | grep 'has not responded'")
t.assertIs(site.assert_intact(), alpha)
