# The volume commands keep the data on btrfs when the service fails to start and when their connections are cut.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from fixtures.data_lifecycle import lifecycle
from data_site import DataSite

lifecycle(DataSite(alpha, beta, witness), log, "btrfs", "160M", cut=True)
