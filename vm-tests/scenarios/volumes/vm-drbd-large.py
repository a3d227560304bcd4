# A DRBD resource of 10 GiB is adopted in place, although its metadata leaves no room for that of a replica.
# lab-packages: openssh-server drbd-utils lvm2 e2fsprogs
# lab-machines: alpha beta
# lab-slow: yes
from fixtures.drbd_adoption import adopt, prepare

prepare(alpha, beta, witness, 10240, "internal")
adopt(alpha, beta)
