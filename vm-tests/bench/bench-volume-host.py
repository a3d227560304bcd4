# A volume on this machine, without an emulator, next to QEMU's storage daemon with a quorum pair, on the same network path between the same
# two namespaces, files in memory: ratios of the same run. With LIMITS_BIN (the harness's yardstick programs) also next to those.
# lab-config: volume "data" { backing "/run/data.img"; frontend "socket"; }; unit "user.service"; outage-budget "11s"
import os
import subprocess
from functools import partial
from pathlib import Path

import fio
from comparison import compare

SIZE = 256 << 20
EQUAL = "hotspare-replicate status data --json | jq -e '[.copies[] | select(.up_to_date and .in_sync)] | length == 1'"
HOME = alpha.root.parent.parent / "bench"
HOME.mkdir()
started: list[subprocess.Popen] = []


def iops(socket: Path, how: str) -> float:
    command = fio.command(f"--ioengine=nbd --uri='nbd+unix:///?socket={socket}' --size={SIZE}", how, 2)
    return fio.result(subprocess.run(["timeout", "60", "sh", "-c", command], capture_output=True, text=True, check=True).stdout, how, 0)["iops"]


def start(where: str, *command: str) -> None:
    log = (HOME / "log").open("ab")
    started.append(subprocess.Popen(["ip", "netns", "exec", where, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log))


def listens(where: str, what: str) -> None:
    """The program that was started last listens; the kernel says so, or that it has ended."""
    look = ["ip", "netns", "exec", where, "ss", "-Hnl", "-tx"]
    while what not in subprocess.run(look, capture_output=True, text=True, check=True).stdout:
        assert started[-1].poll() is None, (HOME / "log").read_text()


def image(name: str) -> Path:
    path = HOME / name
    subprocess.run(["dd", "if=/dev/urandom", f"of={path}", "bs=1M", f"count={SIZE >> 20}", "status=none"], check=True)
    return path


def qemu() -> Path:
    """A quorum of a local file and an NBD export of the other node; it compares what it reads from both."""
    local, remote, socket = image("q-local"), image("q-remote"), HOME / "qemu.sock"
    start("beta", "qemu-storage-daemon", "--blockdev", f"driver=file,filename={remote},node-name=r,cache.direct=off",
          "--nbd-server", "addr.type=inet,addr.host=192.0.2.2,addr.port=10809", "--export", "type=nbd,id=e,node-name=r,name=,writable=on")
    listens("beta", "192.0.2.2:10809")
    start("alpha", "qemu-storage-daemon", "--blockdev", f"driver=file,filename={local},node-name=l,cache.direct=off",
          "--blockdev", "driver=nbd,node-name=n,server.type=inet,server.host=192.0.2.2,server.port=10809,export=",
          "--blockdev", "driver=quorum,node-name=q,vote-threshold=2,children.0=l,children.1=n",
          "--nbd-server", f"addr.type=unix,addr.path={socket}", "--export", "type=nbd,id=e,node-name=q,name=,writable=on")
    listens("alpha", str(socket))
    return socket


def yardstick(programs: str) -> Path:
    """No metadata, no sums, no cipher, one thread: what is left to be reached."""
    local, remote, socket = image("y-local"), image("y-remote"), HOME / "yard.sock"
    start("beta", f"{programs}/ublkmini", "replica", "192.0.2.2:10810", str(remote))
    listens("beta", "192.0.2.2:10810")
    start("alpha", f"{programs}/nbdmini", str(socket), str(local), "192.0.2.2:10810")
    listens("alpha", str(socket))
    return socket


def pause(node, how: str, size: int) -> str:
    """The longest of many writes while the engine of `node` is replaced: nobody gets an error."""
    # Let the extents of earlier jobs cool, so that a crash leaves only `size` bytes to compare.
    for replica in (alpha, beta):
        replica.wait_until_succeeds("hotspare-replicate status data --json | jq -e '.dirty_bytes == 0'", timeout=60)
    command = fio.command(f"--ioengine=nbd --uri='nbd+unix:///?socket={sockets['volume']}' --size={size}", fio.JOBS["4 KiB random write, depth 32"], 3)
    load = subprocess.Popen(["sh", "-c", command], stdout=subprocess.PIPE, text=True)
    node.succeed(f"sleep 1.5; systemctl {how} hotspare-replicate@data")  # in the middle of the load
    job = fio.told(load.communicate()[0])
    assert job["error"] == 0 and load.returncode == 0, job
    alpha.wait_until_succeeds(EQUAL, timeout=60)
    return f"{how} of the engine on {node.name}, writing to {size >> 20} MiB: the longest of {job['write']['total_ios']} writes took {job['write']['clat_ns']['max'] / 1e6:.0f} ms"


for node in (witness, alpha, beta):
    node.start()
for node in (alpha, beta):
    node.succeed("mkdir -p /run/systemd/system; printf '[Service]\\nExecStart=sleep infinity\\n' > /run/systemd/system/user.service")
    node.succeed(f"systemctl daemon-reload; systemctl stop hotspare-replicate@data; truncate -s {SIZE + (8 << 20)} /run/data.img")
alpha.succeed(f"dd if=/dev/urandom of=/run/data.img bs=1M count={SIZE >> 20} conv=notrunc; hotspare-replicate create data --first")
beta.succeed("hotspare-replicate create data")
for node in (alpha, beta):
    node.succeed("systemctl reset-failed; systemctl start hotspare-replicate@data")
alpha.wait_for_unit("cluster-up.service", timeout=60)
alpha.wait_until_succeeds(EQUAL, timeout=120)
run = Path(f"/proc/{alpha.leader}/root/run/hotspare-replicate")
sockets = {"volume": run / "data.nbd", "QEMU quorum": qemu()}
if programs := os.environ.get("LIMITS_BIN"):
    sockets["yardstick"] = yardstick(programs)
try:
    for job, how in fio.JOBS.items():
        compare(f"{job} (IOPS)", {name: partial(iops, socket, how) for name, socket in sockets.items()})
    for node, how in ((alpha, "restart"), (alpha, "kill -s KILL"), (beta, "restart"), (beta, "kill -s KILL")):
        for size in (4 << 20, SIZE):
            print(pause(node, how, size), flush=True)
    print(alpha.succeed("journalctl -o cat -u hotspare-replicate@data | grep resyncing | tail -n 8"))
finally:
    for program in started:
        program.kill()
        program.wait()
