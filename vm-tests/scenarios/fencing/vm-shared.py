# A disk of a SAN that two machines see (an iSCSI target of Linux on the third): whoever takes the role takes the right to write first, and the disk itself
# refuses what the other one still writes, also where that has stood still and knows nothing. Where the disk is out of reach, what waits for it cannot
# be killed: the machine reboots itself before the other one leads.
# lab-machines: alpha beta witness
# lab-config: shared "/dev/disk/by-path/ip-192.0.2.4:3260-iscsi-iqn.2026-11.org.hotspare:disk-lun-0" { mount "/srv/files" type="ext4"; }; unit "log.service"; hold-down "1s"
from iscsi import DISK, EXPORT, LOGIN, initiator
from shared_disk import SharedDisk

shared = SharedDisk(alpha, beta, DISK, LOGIN, f"sg_persist -n -k {DISK} | grep -c '^ *0x'", subtest)
shared.prepare({node.name: initiator(node.name) for node in (alpha, beta)})
witness.start()
witness.succeed("mke2fs -q -t ext4 /dev/vdb", EXPORT)
shared.everything()
