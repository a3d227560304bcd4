# A directory moves to a volume and back. Commands that are refused, fail or are killed leave the data and the service intact.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-unhealthy: without its volume, the group has one candidate
from data_site import BACKING, DATA, SETUP, DataSite, interrupt, refuse, run

COMMAND = f"{SETUP} --data {DATA} --size 40M"
RESTORE = "hotspare volume restore data --yes --from"
site = DataSite(alpha, beta, witness)

with subtest("a link to other data and a backing outside the daemon's sandbox are refused"):
    alpha.succeed(f"ln -s /srv/tablespace {DATA}/link")
    refuse(alpha, f"cd {DATA}; {COMMAND} --disk beta=/home/data.img", "your shell", "is a link to /srv/tablespace", "from its sandbox")
    alpha.succeed(f"rm {DATA}/link; test ! -e {BACKING}")

with subtest("a unit that the existing file lacks is refused"):
    refuse(alpha, f"{SETUP} --unit nginx.service", "lacks nginx.service")

with subtest("a writer that sees the directory under another path rolls the setup back"):
    alpha.succeed(f"systemd-run -q --service-type=exec --unit=container -p BindPaths={DATA}:/mnt sleep infinity")
    alpha.copy_text("/etc/systemd/system/web.service", "[Unit]\nRequires=app.service\n[Service]\nExecStart=sleep infinity\n")
    alpha.succeed("systemctl start web")
    refuse(alpha, COMMAND, "through a mount on /mnt", "rolled back")
    alpha.succeed("systemctl is-active web; systemctl stop container web; rm /etc/systemd/system/web.service")
    beta.fail("test -e /etc/hotspare/cluster.kdl", "systemctl is-active hotspare-arbiter")
    site.assert_intact()

with subtest("a repeated command does not mistake another disk for its own"):
    alpha.succeed(f"mv {BACKING} /root/own; mkfs.ext4 -q -L archive -d /etc/ssh {BACKING} 40M; cp {BACKING} /root/bystander")
    refuse(alpha, COMMAND, 'is not empty (ext4 file system "archive")')
    alpha.succeed(f"cmp {BACKING} /root/bystander; cp /root/own {BACKING}; mount {BACKING} /mnt; touch /mnt/new; umount /mnt")
    refuse(alpha, COMMAND, "is not empty")
    alpha.succeed(f"mv /root/own {BACKING}")

with subtest("the disk of a killed copy is reused, unless it has been mounted since"):
    alpha.succeed("printf '#!/bin/sh\\ntest $1 = --version || kill -KILL $PPID' | install /dev/stdin /usr/local/bin/rsync")
    alpha.fail(COMMAND)
    alpha.succeed("rm /usr/local/bin/rsync")
    t.assertIn("unfinished copy", run(alpha, f"{COMMAND} --dry-run"))
    alpha.succeed(f"cp {BACKING} /root/own; mount {BACKING} /mnt; touch /mnt/new; umount /mnt")
    refuse(alpha, COMMAND, "is not empty")
    alpha.succeed(f"mv /root/own {BACKING}")

with subtest("the service starts again after the command is killed, and the command resumes"):
    interrupt(alpha, COMMAND, "last pass")
    site.assert_intact()
    run(alpha, COMMAND)
    site.assert_intact().succeed(f"mountpoint {DATA}; test -s {DATA}.before-hotspare/log")

with subtest("a volume is not changed during its repair"):
    run(alpha, "hotspare volume repair data")
    for command in ("grow data", "remove data"):
        refuse(beta, f"hotspare volume {command}", "repair --done")
    run(alpha, "hotspare volume repair --done data")
    site.assert_intact()

with subtest("incomplete images are refused"):
    beta.succeed(f"systemctl stop hotspare-replicate@data; cp {BACKING} /root/backup; systemctl start hotspare-replicate@data")
    beta.succeed("head -c 15M /root/backup > /root/short")
    refuse(beta, f"{RESTORE} /root/short", "truncated")
    beta.succeed("truncate -r /root/backup /root/short")
    refuse(beta, f"{RESTORE} /root/short", "incomplete")

with subtest("a backup on which the service does not start is rolled back"):
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    alpha.succeed(f"touch {DATA}/newer")
    site.require(f"test -e {DATA}/newer")
    refuse(beta, f"{RESTORE} /root/backup", "rolled back")
    site.assert_intact().succeed("test -s /var/lib/hotspare-volumes/data.before-restore")

with subtest("the data returns to a local directory"):
    for node in site.candidates:
        node.succeed("systemctl add-wants multi-user.target app.service")
    run(witness, "hotspare volume remove data")
    primary = site.assert_intact()
    primary.fail(f"mountpoint {DATA}")

with subtest("the former standby does not start the service at boot or on request"):
    former = beta if primary is alpha else alpha
    former.reboot()
    former.succeed("systemctl start app")
    former.require_unit_state("app.service", "inactive")
