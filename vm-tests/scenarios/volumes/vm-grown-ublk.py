# A volume grows online on a ublk device. vm-grown runs the same steps with NBD, the default.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/mapper/data"; frontend "ublk"; mount "/srv/data" type="xfs"; }; unit "log.service"; hold-down "1s"
from pathlib import Path

STEPS = Path(__file__).with_name("vm-grown.py")
exec(compile(STEPS.read_text(), str(STEPS), "exec"))  # noqa: S102
