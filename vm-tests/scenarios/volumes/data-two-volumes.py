# A second volume is added, restored and removed, and a failed change is rolled back, while the first keeps every write.
# lab-packages: openssh-server rsync e2fsprogs xfsprogs btrfs-progs libnbd-bin fuse3 jq
# lab-slow: yes
# lab-unhealthy: without its volume, the group has one candidate
from data_site import DATA, SETUP, DataSite, interrupt, refuse, run

FILE = "/etc/hotspare/cluster.kdl"
ADD = "hotspare volume add files --data /srv/files --size 32M --overwrite --yes"
REMOVE = "hotspare volume remove files --discard --yes"

site = DataSite(alpha, beta, witness)
run(alpha, f"{SETUP} --data {DATA} --size 40M")
alpha.succeed("mkdir /srv/files; echo one > /srv/files/file")


def switch_over():
    alpha.wait_until_succeeds("hotspare status", timeout=60)
    run(alpha, "hotspare switchover")
    return site.assert_intact()


with subtest("it is added after an interrupted rollback, in which the service keeps crashing"):
    alpha.succeed("sed -i '1i if mountpoint /srv/files; then sleep 2; exit 1; fi' /usr/local/lib/app")
    for node in (alpha, beta):
        node.succeed("echo Restart=always >> /etc/systemd/system/app.service; systemctl daemon-reload")
    interrupt(witness, ADD, "rolling back")
    refuse(witness, ADD, "keeps restarting", "was rolled back")
    alpha.succeed("sed -i 1d /usr/local/lib/app")
    for node in (alpha, beta):
        node.succeed("sed -i /Restart=/d /etc/systemd/system/app.service; systemctl daemon-reload")
    site.assert_intact().succeed("grep one /srv/files/file")
    site.require("grep one /srv/files/file")
    run(witness, ADD)

with subtest("it is restored on the standby"):
    beta.succeed("systemctl stop hotspare-replicate@files; cp /var/lib/hotspare-volumes/files.img /root; systemctl start hotspare-replicate@files")
    alpha.wait_until_succeeds("touch /srv/files/newer; hotspare status", timeout=60)
    refuse(beta, "hotspare volume restore data --yes --from /root/files.img", "an image of volume files")
    run(beta, "hotspare volume restore files --yes --from /root/files.img")
    switch_over().fail("test -e /srv/files/newer")

with subtest("it returns if the service needs it"):
    refuse(witness, REMOVE, "was rolled back")
    switch_over()

with subtest("it is removed"):
    site.require("")
    run(witness, REMOVE)
    switch_over().fail("mountpoint /srv/files")

with subtest("both volumes are removed with their data"):
    primary = site.assert_intact()
    primary.succeed("mkdir /srv/more; echo one > /srv/more/file")
    run(witness, "hotspare volume add more --data /srv/more --size 40M")
    primary.succeed("echo two > /srv/more/file")
    for name in ("more", "data"):
        run(witness, f"hotspare volume remove {name}")
        site.assert_intact().succeed("grep two /srv/more/file", f"! mountpoint /srv/{name}")
        primary.succeed(f"cp {FILE} /root/kept; sed -i '/removed-data/d; s/candidates .*/candidates alpha beta/' {FILE}")
        refuse(primary, "hotspare push", f"only {primary.name} has it")
        primary.succeed(f"cp /root/kept {FILE}")
