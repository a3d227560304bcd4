# Debian's own PostgreSQL, nginx and podman in a role: unattended-upgrades and needrestart work on both nodes and move nothing, and a container stops
# with the lease.
# lab-stock: trixie postgresql needrestart unattended-upgrades dpkg-repack apt-utils podman crun busybox-static
from packages import build, install, logins

UNITS = ("postgresql@17-main.service", "box.service", "nginx.service")
BOX = """[Service]
Delegate=yes
ExecStart=podman --storage-driver=vfs --cgroup-manager=cgroupfs run --rm {} --privileged --network=host --ulimit=host --rootfs /srv/box /busybox sleep 1001
"""
NEWER = """mkdir /srv/debs; cd /srv/debs
for package in postgresql-17 postgresql-common nginx libssl3t64; do
    dpkg-repack --generate $package
    sed -i 's/^Version: .*/&+lab1/' dpkg-repack.$package.*/DEBIAN/control
    dpkg-deb -Znone --build dpkg-repack.$package.* .
    rm -r dpkg-repack.$package.*
done
apt-ftparchive packages . > Packages
apt-ftparchive -o APT::FTPArchive::Release::Origin=lab release . > Release
rm -f /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] file:/srv/debs ./' > /etc/apt/sources.list
echo 'Unattended-Upgrade::Origins-Pattern { "origin=lab"; };' > /etc/apt/apt.conf.d/60lab
apt-get update"""
SETUP = "hotspare setup alpha beta witness --witness witness --name shop --address 192.0.2.100/24 --exclude /var/lib/postgresql --exclude /srv/box " + " ".join(f"--unit {unit}" for unit in UNITS)

start_all()
logins(alpha, beta, witness)
made = build("0.1.0")
for node in (alpha, beta, witness):
    install(node, made)

with subtest("a container that would outlive the role is refused; written as the refusal says, it runs in the role's slice"):
    for node in (alpha, beta):
        node.succeed("mkdir /srv/box; cp /usr/bin/busybox /srv/box; printf '[containers]\\nkeyring=false\\npids_limit=0\\n' > /etc/containers/containers.conf")
        node.copy_text("/etc/systemd/system/box.service", BOX.format(""))
    assert "add --cgroups=split" in alpha.fail(f"{SETUP} 2>&1", timeout=180)
    for node in (alpha, beta):
        node.copy_text("/etc/systemd/system/box.service", BOX.format("--cgroups=split"))
    alpha.succeed(SETUP, timeout=180)
    for process in ("-fx '/busybox sleep 1001'", "-ox postgres", "-ox nginx"):
        alpha.wait_until_succeeds(f"grep cluster-default.slice /proc/$(pgrep {process})/cgroup")
    beta.wait_until_fails("pgrep -x 'postgres|nginx'")
    alpha.wait_until_succeeds("hotspare status")
    epoch = alpha.succeed("hotspare status --json | jq .groups[0].epoch")

for node in (beta, alpha):
    with subtest(f"{node.name}: newer packages come unattended, and needrestart restarts what has an old library"):
        node.succeed(NEWER, timeout=300)
        node.succeed("NEEDRESTART_MODE=a unattended-upgrade", timeout=300)
        t.assertEqual(node.succeed("dpkg-query -W postgresql-17 postgresql-common nginx libssl3t64").count("+lab1"), 4)
        t.assertEqual(node.succeed("dpkg --audit"), "")
        node.succeed("cd /usr/lib/*-linux-gnu; cp libc.so.6 new; mv new libc.so.6")
        assert "hotspare-leased.service" in node.succeed("needrestart -r a -l 2>&1", timeout=120)
        alpha.wait_until_succeeds("hotspare status && pg_isready")
        t.assertEqual(alpha.succeed("hotspare status --json | jq .groups[0].epoch"), epoch)
        beta.fail("pgrep -x 'postgres|nginx'")

with subtest("the primary is cut off: the container and the database are frozen when the other node has the lease, and are killed later"):
    alpha.wait_until_succeeds("pgrep -x busybox")
    alpha.block()
    beta.wait_for_unit("cluster-lease.service")
    services = "pgrep -r R,S,D -x 'busybox|postgres|nginx'"
    for pid in alpha.succeed(services).split():
        alpha.succeed(f"grep -x 'frozen 1' /sys/fs/cgroup$(sed -n s/^0:://p /proc/{pid}/cgroup)/cgroup.events")
    beta.wait_until_succeeds("pgrep -x busybox && pg_isready")
    alpha.unblock()
    alpha.wait_until_fails(services, timeout=20)
