# Runs the steps of upgrade-valkey from the latest release.
# lab-packages: valkey-server openssh-server
# lab-release: 0.6.0
# lab-slow: yes
from pathlib import Path

RELEASE = "0.6.0"
STEPS = Path(__file__).with_name("upgrade-valkey.py")
exec(compile(STEPS.read_text(), str(STEPS), "exec"))  # noqa: S102
