# Times the commands of daily work. SCALE (1) multiplies the groups, addresses, files and data.
# lab-packages: openssh-server rsync e2fsprogs libnbd-bin fuse3 jq
import os
import statistics
import time

from data_site import DATA, SETUP, DataSite

SCALE = int(os.environ.get("SCALE") or 1)
SAMPLES = int(os.environ.get("SAMPLES") or 3)
CONFIG = "/etc/hotspare/cluster.kdl"
CREATE = f"{SETUP} --data {DATA} --size {100 * SCALE}M --yes"
IMAGE = "/root/image"


def measure(name, command, node=alpha, samples=SAMPLES, before="true"):
    seconds = []
    for _ in range(samples):
        node.succeed(before)
        began = time.monotonic()
        node.succeed(f"{command} 2>&1", timeout=600)
        seconds.append(time.monotonic() - began)
        alpha.succeed("hotspare status --wait 5m", timeout=330)
    print(f"| {name} | {SCALE} | {statistics.median(seconds):.2f} | {max(seconds):.2f} | {samples} |", flush=True)


site = DataSite(alpha, beta, witness)
for node in site.candidates:
    node.copy_text("/etc/systemd/system/idle@.service", "[Service]\nExecStart=sleep infinity\n")
alpha.succeed(f"head -c {20 * SCALE}M /dev/urandom | split -b 100K -a 4 - {DATA}/file-")

print("| command | scale | median s | maximum | runs |\n|---|---|---|---|---|")
measure("setup", CREATE, samples=1)
groups = "".join(f'group "g{n}" {{ candidates alpha beta; outage-budget "6s"; unit "idle@{n}.service"; }}\n' for n in range(1, 2 * SCALE))
addresses = "".join(f'address "192.0.2.{n + 110}/24" interface=eth1; ' for n in range(10 * SCALE))
alpha.copy_text("/root/groups", groups)
alpha.copy_text("/root/addresses", f'group "web" {{ candidates alpha beta; outage-budget "6s"; {addresses}}}\n')
measure("push of new groups", "hotspare push --yes", samples=1, before=f"cat /root/groups >> {CONFIG}")
measure("push of new addresses", "hotspare push --yes", samples=1, before=f"cat /root/addresses >> {CONFIG}")
measure("push of a comment", "hotspare push --yes", before=f"echo '// more' >> {CONFIG}")
measure("setup, repeated", CREATE)
for name in ("push", "apply", "status", "check", "drift"):
    measure(name, f"hotspare {name}")
# doctor rightly reports that a container has no block driver.
measure("doctor", "(hotspare doctor || true) | grep '^ok *start'")
measure("switchover", "hotspare switchover default", samples=2 * SAMPLES)
measure("backup", f"hotspare volume backup --to {IMAGE}", node=beta)
site.assert_intact()
measure("restore", f"hotspare volume restore --from {IMAGE} --discard --yes", node=beta, samples=1)
site.forget_writes()
site.assert_intact()
