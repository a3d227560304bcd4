# LUKS and LVM follow the primary on a ublk device. vm-stack runs the same steps with NBD, the default.
# lab-machines: alpha beta
# lab-packages: rsync
# lab-slow: yes
# lab-config: volume "data" { backing "/dev/vdb"; frontend "ublk"; luks key-file="/etc/data.key"; lvm "shop" { mount "/srv/db" type="ext4" lv="db" size="24MiB"; mount "/srv/files" type="ext4" lv="files"; }; bind "/srv/files/www" "/srv/www"; }; outage-budget "15s"; hold-down "1s"
from pathlib import Path

STEPS = Path(__file__).with_name("vm-stack.py")
exec(compile(STEPS.read_text(), str(STEPS), "exec"))  # noqa: S102
