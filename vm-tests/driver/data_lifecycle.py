"""Every volume command on one file system, each after an interrupted or failed attempt."""

from __future__ import annotations

from data_site import BACKING, DATA, SETUP, DataSite, interrupt, refuse, run
from machine import Log

RESTORE = "hotspare volume restore data --yes --from"


def lifecycle(site: DataSite, log: Log, kind: str, size: str, cut: bool) -> None:
    """With `cut`, commands lose their connections instead of being killed."""
    alpha, beta, witness = site.nodes
    options = f"--data {DATA} --format {kind} --size {size} --overwrite"
    add = f"hotspare volume add data {options}"
    mounted = f"findmnt --types {kind} {DATA}"

    with log.nested("setup and add are rolled back if the service does not start on the volume"):
        site.require(f"! {mounted}")
        refuse(alpha, f"{SETUP} {options}", "rolled back")
        site.assert_intact().fail(mounted, "test -e /etc/hotspare/cluster.kdl")
        run(alpha, SETUP)
        refuse(witness, add, "rolled back")
        site.assert_intact().fail(mounted)
        alpha.wait_until_succeeds("hotspare status", timeout=60)
        site.require("")

    with log.nested("add is interrupted before and after its commit"):
        for line in ("last pass", "is applied on this node"):
            interrupt(witness, add, line, cut)
            site.assert_intact()
        run(witness, add)
        site.assert_intact().succeed(mounted)

    with log.nested("the primary's disk is replaced"):
        replace = "hotspare volume replace-disk data alpha --disk /var/lib/other.img"
        alpha.wait_until_succeeds("hotspare status", timeout=60)
        interrupt(witness, replace, "is applied on this node", cut)
        site.assert_intact()
        run(witness, replace)
        alpha.wait_until_succeeds(f"rm -f {BACKING}; hotspare status", timeout=60)

    with log.nested("an interrupted restore keeps the current data"):
        alpha.succeed("systemctl stop hotspare-replicate@data; cp /var/lib/other.img /root/backup; systemctl start hotspare-replicate@data")
        beta.wait_until_succeeds("hotspare status", timeout=60)
        beta.succeed(f"touch {DATA}/newer")
        alpha.succeed("head -c 50M /root/backup > /root/short")
        refuse(alpha, f"{RESTORE} /root/short", "truncated")
        interrupt(alpha, f"{RESTORE} /root/backup", "[2-9].%  writing the image")
        site.assert_intact().succeed(f"test -e {DATA}/newer")
        beta.wait_until_succeeds("hotspare status", timeout=60)

    with log.nested("a restore is undone with the command that it prints"):
        output = run(alpha, f"{RESTORE} /root/backup")
        alpha.succeed(f"{mounted}; test ! -e {DATA}/newer")
        run(alpha, output.split("To undo this, run on alpha: ")[1].splitlines()[0] + " --yes")
        site.forget_writes()
        site.assert_intact().succeed(f"test -e {DATA}/newer")

    with log.nested("remove is rolled back, interrupted and finished"):
        site.require(mounted)
        refuse(witness, "hotspare volume remove data", "rolled back")
        site.assert_intact()
        site.require("")
        for line in ("last pass", "is applied on this node"):
            interrupt(witness, "hotspare volume remove data", line, cut)
            site.assert_intact()
        run(witness, "hotspare volume remove data")
        site.assert_intact().fail(mounted)

    with log.nested("the volume and the second candidate return in one step"):
        alpha.succeed("""sed -i 's/candidates "alpha"/& "beta"/' /etc/hotspare/cluster.kdl""")
        run(alpha, add)
        beta.wait_until_succeeds("hotspare status", timeout=60)
        run(alpha, "hotspare switchover")
        assert site.assert_intact() is beta
