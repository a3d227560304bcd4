# Heartbeats over a disk of a SAN (an iSCSI target of Linux on the third machine), between machines with kernels of their own: they begin whenever the disk
# is there, and a holder that no network reaches any more takes its pill from there, resets itself, and its next boot is the proof.
# lab-machines: alpha beta witness
# lab-config: outage-budget "22s"; proof "reset"; hold-down "1s"
from iscsi import DISK, EXPORT, LOGIN, initiator
from shared_disk import UNIT

SLOW = 180
FILE = "etc/hotspare/cluster.kdl"
CUT = """nft 'add table inet lab
add chain inet lab in { type filter hook input priority 0; policy drop; }
add chain inet lab out { type filter hook output priority 0; policy drop; }
add rule inet lab in tcp sport 3260 accept
add rule inet lab out tcp dport 3260 accept'"""


def hears(node, other, link: str, state: str) -> None:
    node.wait_until_succeeds(f"hotspare-heartbeat listen --once | grep '^{other.name} {link} {state}'", timeout=SLOW)


text = (alpha.root / FILE).read_text().replace('cluster "lab"\n', f'cluster "lab"\nheartbeat {{ disk "{DISK}"; }}\n')
for number in (1, 2):
    text = text.replace(f'link "198.51.100.{number}";', f'link "198.51.100.{number}"; fence "pill" timeout="2min";')
for node in (alpha, beta, witness):
    (node.root / FILE).write_text(text)
for node in (alpha, beta):
    files = {"etc/systemd/system/disk.service": UNIT.format(login=LOGIN, disk=DISK), **initiator(node.name)}
    for path, content in files.items():
        (node.root / path).write_text(content)
    (node.root / "etc/systemd/system/multi-user.target.wants/disk.service").symlink_to("/etc/systemd/system/disk.service")

witness.start()
witness.succeed(EXPORT)
start_all()
alpha.wait_for_unit("cluster-up.service", timeout=SLOW)  # the first of the two in the file

with subtest("places are made once, and each node is heard there"):
    for node in (alpha, beta):
        node.wait_for_unit("disk.service", timeout=SLOW)
    assert "3 slots" in alpha.succeed("hotspare-heartbeat format")
    for node in (alpha, beta):
        node.succeed("systemctl restart hotspare-heartbeat")
    hears(alpha, beta, "disk", "alive, receives our heartbeats")
    hears(beta, alpha, "disk", "alive, receives our heartbeats")

with subtest("the disk is there long after the heartbeats, as after a boot, or when it comes back: they take it by themselves"):
    beta.succeed("iscsiadm -m node --logout")
    hears(alpha, beta, "disk", "dead")
    beta.succeed(LOGIN)
    hears(alpha, beta, "disk", "alive")
    beta.reboot()
    hears(alpha, beta, "disk", "alive, receives our heartbeats")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", timeout=SLOW)

with subtest("no network reaches the holder any more: it takes its pill, and its next boot is the proof"):
    alpha.run(f"systemd-run -q --on-active=1 {CUT}", 10)
    alpha.wait_for_shutdown(timeout=SLOW)
    # By sysrq, which asks no disk. (Process 1 would say "reboot: Restarting system".)
    assert "sysrq: Resetting" in alpha.console.read_text(errors="replace")
    alpha.start()
    beta.wait_until_succeeds("journalctl -b -o cat | grep 'fenced alpha (proof: reset, level 1'", timeout=SLOW)
    beta.wait_for_unit("cluster-up.service", timeout=SLOW)
    hears(beta, alpha, "disk", "alive, receives our heartbeats")
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'alpha (ready)'", timeout=SLOW)
