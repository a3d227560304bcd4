# A DRBD resource with external metadata and a fencing policy gets its disks back after a failed start, and is then adopted.
# lab-packages: openssh-server drbd-utils lvm2 e2fsprogs
# lab-machines: alpha beta
# lab-slow: yes
from data_site import refuse
from fixtures.drbd_adoption import COMMAND, adopt, prepare

prepare(alpha, beta, witness, 128, "/dev/vg/meta")
alpha.succeed("touch /run/only-drbd")
refuse(alpha, COMMAND, "rolled back. The services run as before")
alpha.succeed("findmnt /dev/drbd0; systemctl is-active app; rm /run/only-drbd")
alpha.wait_until_succeeds("grep UpToDate/UpToDate /proc/drbd", timeout=240)
adopt(alpha, beta)
