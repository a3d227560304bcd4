# Memory pressure stalls no write on a ublk device. vm-memory runs the same steps with NBD, the default.
# lab-machines: alpha beta
# lab-config: volume "data" { backing "/dev/vdb"; frontend "ublk"; mount "/srv/data" type="ext4"; }; unit "user.service"
from pathlib import Path

STEPS = Path(__file__).with_name("vm-memory.py")
exec(compile(STEPS.read_text(), str(STEPS), "exec"))  # noqa: S102
