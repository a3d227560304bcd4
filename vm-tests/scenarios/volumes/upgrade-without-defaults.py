# Runs the steps of upgrade-volume on a cluster whose configuration has no `defaults` line.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-release: 0.7.0
# lab-slow: yes
from pathlib import Path

DEFAULTS = ""
STEPS = Path(__file__).with_name("upgrade-volume.py")
exec(compile(STEPS.read_text(), str(STEPS), "exec"))  # noqa: S102
