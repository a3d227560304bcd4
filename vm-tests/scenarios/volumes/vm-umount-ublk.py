# A busy mount does not prevent a takeover on a ublk device. vm-umount runs the same steps with NBD, the default.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/mapper/data"; frontend "ublk"; mount "/srv/files" type="ext4"; }; unit "log.service"; hold-down "1s"
from pathlib import Path

STEPS = Path(__file__).with_name("vm-umount.py")
exec(compile(STEPS.read_text(), str(STEPS), "exec"))  # noqa: S102
