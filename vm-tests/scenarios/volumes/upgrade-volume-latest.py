# Runs the steps of upgrade-volume from the latest release.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-release: 0.6.0
# lab-slow: yes
from pathlib import Path

RELEASE = "0.6.0"
STEPS = Path(__file__).with_name("upgrade-volume.py")
exec(compile(STEPS.read_text(), str(STEPS), "exec"))  # noqa: S102
