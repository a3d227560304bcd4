# A standby that reboots while its group gets the first volume does not take over with its own directory.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from data_site import DATA, SETUP_WITHOUT_VOLUME, DataSite, run

ADD = f"hotspare volume add data --data {DATA} --size 40M"
site = DataSite(alpha, beta, witness)
beta.succeed(f"mkdir {DATA}")
run(alpha, SETUP_WITHOUT_VOLUME)

with subtest("the standby loses power during a long last pass"):
    alpha.copy_text("/usr/local/bin/rsync", '#!/bin/sh\nsystemctl -q is-active app || { touch /run/last; until [ -e /run/go ]; do sleep 0.2; done; }\nexec /usr/bin/rsync "$@"\n')
    alpha.succeed(f"chmod +x /usr/local/bin/rsync; systemd-run -q --unit=command {ADD}")
    alpha.wait_for_file("/run/last", timeout=120)
    beta.crash()
    beta.wait_until_succeeds("(hotspare status -v || true) | grep 'a volume command was moving the data'")
    beta.succeed("sleep 12; test ! -s /root/acknowledged")

with subtest("the command rolls back, and can be repeated"):
    alpha.succeed("touch /run/go")
    alpha.wait_until_fails("systemctl is-active command", timeout=120)
    assert site.assert_intact() is alpha
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    run(alpha, ADD)
    site.assert_intact().succeed(f"mountpoint {DATA}")
    beta.fail("test -e /var/lib/hotspare/default.data-change")
