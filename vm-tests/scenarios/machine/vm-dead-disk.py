# The last resort ends the machine at once, although a process of the role waits for a disk that answers nothing: it can't be killed, and a shutdown in
# order would wait for that disk, too.
# lab-machines: alpha beta
# lab-config: unit "writer.service"; outage-budget "6s"
SLOW = 180
DISK = """mkdir -p /srv/dead
dmsetup create dead --table "0 $(blockdev --getsz /dev/vdb) linear /dev/vdb 0"
mke2fs -q /dev/mapper/dead
mount /dev/mapper/dead /srv/dead"""
WRITER = """[Service]
ExecStartPre=+/usr/local/lib/dead-disk
ExecStart=sh -c 'while :; do dd if=/dev/zero of=/srv/dead/file bs=4k count=1 oflag=direct conv=notrunc status=none; dd if=/dev/zero of=/srv/dead/later bs=4k count=9 status=none; sleep 0.1; done'
"""
CUT = "nft 'add table inet lab; add chain inet lab in { type filter hook input priority 0; policy drop; }; add chain inet lab out { type filter hook output priority 0; policy drop; }'"

for node in (alpha, beta):
    (node.root / "etc/systemd/system/writer.service").write_text(WRITER)
    script = node.root / "usr/local/lib/dead-disk"
    script.write_text(f"#!/bin/bash\nmountpoint -q /srv/dead && exit 0\nset -e\n{DISK}\n")
    script.chmod(0o755)
start_all()
alpha.wait_for_unit("cluster-up.service", timeout=SLOW)
beta.wait_until_succeeds("(hotspare status -v || true) | grep 'beta (ready)'", timeout=SLOW)

with subtest("the disk answers nothing, and nothing ends who waits for it"):
    alpha.succeed("dmsetup suspend --noflush --nolockfs dead")
    alpha.wait_until_succeeds("ps -o stat= -C dd | grep D", timeout=SLOW)

with subtest("the machine is cut off: it resets itself in time, and the other one leads"):
    alpha.run(f"systemd-run -q --on-active=1 {CUT}", 10)
    alpha.wait_for_shutdown(timeout=SLOW)
    # Process 1, or reboot(2), would say "reboot: Restarting system", if they ever came so far.
    assert "sysrq: Resetting" in alpha.console.read_text(errors="replace")
    beta.wait_for_unit("cluster-up.service", timeout=SLOW)

with subtest("a pill resets the other one, though what it has yet to write waits for such a disk"):
    beta.wait_for_file("/srv/dead/later", timeout=SLOW)
    beta.succeed("dmsetup suspend --noflush --nolockfs dead; systemd-run -q sync")
    beta.wait_until_succeeds("ps -o stat= -C sync | grep D", timeout=SLOW)
    beta.run("touch /run/hotspare-heartbeat/pill; systemd-run -q --on-active=1 systemctl start hotspare-pill.service", 10)
    beta.wait_for_shutdown(timeout=SLOW)
    assert "sysrq: Resetting" in beta.console.read_text(errors="replace")
