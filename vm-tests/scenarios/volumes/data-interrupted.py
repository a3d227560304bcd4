# Ctrl-C and a lost terminal do not keep a command from reversing a change after which the service does not start.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
from data_site import DATA, SETUP_WITHOUT_VOLUME, DataSite, run

ADD = f"hotspare volume add data --data {DATA} --size 40M"
site = DataSite(alpha, beta, witness)
beta.succeed(f"mkdir {DATA}")
run(alpha, SETUP_WITHOUT_VOLUME)


def signal_from(node, command, line, signal):
    """Signals the command's process group every second after it has printed `line`, as a terminal does."""
    node.succeed(f": > /run/said; systemd-run -q --collect --unit=command -p StandardOutput=append:/run/said {command}")
    group = int(node.succeed("systemctl show -P MainPID command"))
    node.wait_until_succeeds(f"grep '{line}' /run/said", timeout=120)
    node.succeed(f"kill -{signal} -- -{group}; while kill -{signal} -- -{group}; do sleep 1; done", timeout=200)
    return site.assert_intact()


with subtest("Ctrl-C while the service fails on the new volume"):
    site.require(f"! mountpoint {DATA}")
    signal_from(alpha, ADD, "writing the configuration", "INT").fail(f"mountpoint {DATA}")
    alpha.succeed("grep 'rolled back' /run/said")
    alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("Ctrl-C while the service starts on it"):
    site.require("")
    signal_from(alpha, f"{ADD} --overwrite --yes", "writing the configuration", "INT").succeed(f"mountpoint {DATA}")
    alpha.wait_until_succeeds("hotspare status", timeout=90)

with subtest("Ctrl-C during a restore still leaves a standby"):
    alpha.succeed("hotspare volume backup data --to /root/backup")
    site.require(": > /root/acknowledged")
    signal_from(alpha, "hotspare volume restore data --yes --from /root/backup", "writing the configuration", "INT")
    t.assertNotIn("has not finished", alpha.wait_until_succeeds("hotspare status", timeout=90))

with subtest("a lost terminal during the rollback of a removal"):
    site.require(f"mountpoint {DATA}")
    signal_from(witness, "hotspare volume remove data", "rolling back", "HUP").succeed(f"mountpoint {DATA}")
    t.assertNotIn("has not finished", alpha.wait_until_succeeds("hotspare status", timeout=90))
