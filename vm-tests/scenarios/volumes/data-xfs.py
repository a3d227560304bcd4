# The volume commands keep the data on XFS when the service fails to start and when they are killed.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from fixtures.data_lifecycle import lifecycle
from data_site import DataSite

lifecycle(DataSite(alpha, beta, witness), log, "xfs", "304M", cut=False)
