# The guide moves PostgreSQL from Pacemaker and DRBD to a volume on the same disks, and back, while a client commits.
# lab-stock: trixie postgresql e2fsprogs kmod drbd-utils pacemaker pacemaker-cli-utils corosync resource-agents psmisc
# lab-machines: alpha beta
# lab-slow: yes
from data_site import interrupt, refuse
from databases.stock_postgresql import DATA, SETUP, UNIT, assert_no_commit_lost, prepare, start_writer
from drbd_pair import create_resource
from fixtures.manual import procedure

GUIDE = "guides/from-pacemaker.md"
COMMAND = f"{SETUP} --witness witness --adopt --data {DATA}"
IN_SYNC = "drbdadm dstate r0 | grep -x UpToDate/UpToDate"
SENT = "cat /sys/class/net/*/statistics/tx_bytes"
COROSYNC = "\n".join(
    ["totem {", "version: 2", "cluster_name: old", "token: 10000", "}", "quorum {", "provider: corosync_votequorum", "two_node: 1", "}", "nodelist {"]
    + [f"node {{\nname: {name}\nnodeid: {n}\nring0_addr: 192.0.2.{n}\n}}" for n, name in ((1, "alpha"), (2, "beta"))]
    + ["}\n"]
)


def attributes(kind, owner, **values):
    pairs = "".join(f'<nvpair id="{owner}-{name}" name="{name}" value="{value}"/>' for name, value in values.items())
    return f'<{kind}_attributes id="{owner}-{kind}">{pairs}</{kind}_attributes>'


def agent(provider, name, **values):
    return f'<primitive id="{name}" class="ocf" provider="{provider}" type="{name}">{attributes("instance", name, **values)}</primitive>'


RESOURCES = f"""<resources>
<clone id="disk">{attributes("meta", "disk", promotable="true", notify="true")}{agent("linbit", "drbd", drbd_resource="r0")}</clone>
<group id="db">{agent("heartbeat", "Filesystem", device="/dev/drbd0", directory=DATA, fstype="ext4")}
<primitive id="server" class="systemd" type="{UNIT}"/>{agent("heartbeat", "IPaddr2", ip="192.0.2.100", cidr_netmask="24")}</group>
</resources>"""
CONSTRAINTS = """<constraints><rsc_location id="home" rsc="db" node="alpha" score="100000"/>
<rsc_colocation id="with" rsc="db" with-rsc="disk" with-rsc-role="Promoted" score="INFINITY"/>
<rsc_order id="after" first="disk" first-action="promote" then="db" then-action="start"/></constraints>"""


def await_pacemaker():
    alpha.wait_until_succeeds("crm_mon -1 | grep 'IPaddr2.*Started alpha$'", timeout=240)
    alpha.wait_until_succeeds(IN_SYNC, timeout=240)


for node in (alpha, beta):
    node.data_mb = 256
start_all()
for node in (alpha, beta, witness):
    node.succeed("systemctl disable --now pacemaker corosync; rm -f /var/lib/pacemaker/cib/*")
prepare(alpha, beta, witness)
create_resource(alpha, beta)
for node in (alpha, beta):
    node.succeed(f"systemctl disable postgresql; systemctl stop {UNIT}")
    node.copy_text("/etc/corosync/corosync.conf", COROSYNC)
    node.succeed("systemctl enable --now corosync pacemaker")
alpha.succeed(f"mkfs.ext4 -q /dev/drbd0; mount /dev/drbd0 /mnt; cp -a {DATA}/. /mnt; head -c 64M /dev/urandom > /mnt/blob; umount /mnt")
alpha.wait_until_succeeds("crm_mon -1 | grep 'Online: . alpha beta'", timeout=120)
alpha.succeed(f"cibadmin --replace --scope resources --xml-text '{RESOURCES}'; cibadmin --replace --scope constraints --xml-text '{CONSTRAINTS}'")
alpha.succeed("crm_attribute --name stonith-enabled --update false")
await_pacemaker()
blob = alpha.succeed(f"cksum {DATA}/blob")
start_writer(client)
*stop_pacemaker, adopt = procedure(GUIDE, "Adopt the resource", (alpha, beta))

with subtest("a cluster manager and an outdated disk are refused"):
    pid = alpha.get_unit_property(UNIT, "MainPID")
    refuse(alpha, COMMAND, "pacemaker.service is still in control")
    for step in stop_pacemaker:
        step()
    beta.succeed("drbdadm disconnect r0")
    refuse(alpha, COMMAND, "until both disks are up to date")
    beta.succeed("drbdadm connect r0")
    alpha.wait_until_succeeds(IN_SYNC, timeout=60)
    t.assertEqual(alpha.get_unit_property(UNIT, "MainPID"), pid)

with subtest("the service returns to DRBD if the file system is busy, or if it does not start on the volume"):
    alpha.succeed(f"systemd-run -q --unit=shell --working-directory={DATA} sleep infinity")
    refuse(alpha, COMMAND, "busy", "rolled back")
    drop_in = f"/run/systemd/system/{UNIT}.d"
    alpha.succeed(f"systemctl stop shell; mkdir -p {drop_in}")
    assert_no_commit_lost(client, alpha)
    alpha.copy_text(f"{drop_in}/only.conf", "[Service]\nExecStartPre=findmnt /dev/drbd0\n")
    refuse(alpha, COMMAND, "rolled back. The services run as before")
    alpha.succeed(f"findmnt /dev/drbd0; ip address | grep 192.0.2.100/24; rm {drop_in}/only.conf; systemctl daemon-reload")
    alpha.wait_until_succeeds(IN_SYNC, timeout=240)
    assert_no_commit_lost(client, alpha)

with subtest("an interrupted adoption is repeated, and transfers little"):
    before = sum(map(int, alpha.succeed(SENT).split()))
    interrupt(alpha, COMMAND, "is primary")
    pid = alpha.get_unit_property(UNIT, "MainPID")
    adopt()
    t.assertEqual(alpha.get_unit_property(UNIT, "MainPID"), pid)
    t.assertLess(sum(map(int, alpha.succeed(SENT).split())) - before, 32 << 20)
    for node in (beta, alpha):
        node.wait_until_succeeds("hotspare status", timeout=120)
        node.succeed("hotspare switchover")
        assert_no_commit_lost(client, node)
        t.assertEqual(node.succeed(f"cksum {DATA}/blob"), blob)

with subtest("the guide leads back"):
    for step in procedure(GUIDE, "Go back", (alpha, beta)):
        step()
    await_pacemaker()
    assert_no_commit_lost(client, alpha)
    t.assertEqual(alpha.succeed(f"cksum {DATA}/blob"), blob)
