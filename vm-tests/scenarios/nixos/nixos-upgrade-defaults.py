# A rolling upgrade of a NixOS cluster with `defaults` causes no failover and loses no write, and the mixed cluster can be operated.
# lab-packages: libnbd-bin fuse3 e2fsprogs procps rsync
# lab-release: 0.7.0
# lab-slow: yes
from fixtures.nixos_edits import Site
from fixtures.nixos_upgrade import check_rolling_upgrade, start_on_release

site = Site(testbed, alpha, beta, witness, client)
start_on_release(site, "0.7.0", frozenset({"disk", "wiki", "defaults"}))
check_rolling_upgrade(site, subtest)
