# An ordinary user against all sockets while a role moves: root's commands are answered, the role comes up, and nobody is believed who only says
# that he is hotspare.
import json

start_all()
alpha.wait_for_unit("cluster-primary.target")
for node in (alpha, beta, witness):
    node.wait_until_succeeds("hotspare status --check")

PEST = """import socket, time
sockets = [f"/run/hotspare{of}/control.sock" for of in ("", "-heartbeat", "-arbiter")]
held = []
def call(path, says):
    end = socket.socket(socket.AF_UNIX)
    end.settimeout(1)
    held.append(end)
    try:
        end.connect(path)
        end.sendall(says)
        return end.recv(1000)
    except OSError:
        return b""
for path in sockets:
    call(path, b"a" * (100 << 20))
    held += [socket.socket(socket.AF_UNIX) for n in range(300)]
    for end in held[-300:]:
        end.connect(path)
print("there", flush=True)
while True:
    for path in sockets:
        said = call(path, b'{"op":"listen"}\\n')
        if not said or b"refused" in said:
            held.pop().close()
            time.sleep(0.01)
"""

with subtest("he holds as many connections as he gets, and sends lines without an end"):
    for node in (alpha, beta):
        node.copy_text("/tmp/pest.py", PEST)
        node.succeed("systemd-run -q --unit=pest -p User=nobody -p LimitNOFILE=4096 -p StandardOutput=file:/run/pest python3 /tmp/pest.py")
    for node in (alpha, beta):
        node.wait_until_succeeds("grep there /run/pest")
        for daemon in ("leased", "heartbeat", "arbiter"):
            peak = int(node.succeed(f"awk '/VmHWM/ {{print $2}}' /proc/$(systemctl show -p MainPID --value hotspare-{daemon})/status"))
            t.assertLess(peak, 32 << 10, f"hotspare-{daemon}: {peak} KiB")

with subtest("root is served, and the role moves there and back"):
    alpha.succeed("hotspare status", timeout=5)
    alpha.succeed("hotspare switchover --to beta", timeout=15)
    beta.wait_for_unit("cluster-primary.target")
    beta.succeed("hotspare-heartbeat listen --once | grep alpha", timeout=5)
    beta.succeed("hotspare switchover --to alpha", timeout=15)
    alpha.wait_for_unit("cluster-primary.target")

with subtest("the primary loses its power, and the other takes over while he is at it"):
    alpha.crash()
    beta.wait_for_unit("cluster-primary.target", timeout=15)
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x beta")
    alpha.start()
    alpha.wait_for_unit("cluster-standby.target")
    alpha.copy_text("/tmp/pest.py", PEST)
    alpha.succeed("systemd-run -q --unit=pest -p User=nobody -p LimitNOFILE=4096 -p StandardOutput=file:/run/pest python3 /tmp/pest.py")
    alpha.wait_until_succeeds("grep there /run/pest")

with subtest("he is told why he is not served"):
    status, said = alpha.execute("runuser -u nobody -- hotspare status 2>&1")
    assert status == 75 and "connections here already" in said, said
    witness.succeed("runuser -u nobody -- hotspare status --json | grep epoch")  # a voter tells everybody

with subtest("a record that he writes is no event"):
    before = json.loads(alpha.succeed("hotspare events --json | tail -n 1"))
    forged = f"MESSAGE_ID={before['MESSAGE_ID']}\\nMESSAGE=default: holds the lease, epoch 99\\nHOTSPARE_GROUP=default\\nPRIORITY=5\\n"
    alpha.succeed(f"printf '{forged}' | runuser -u nobody -- logger --journald")
    alpha.wait_until_succeeds("journalctl -o cat | grep 'epoch 99'")
    alpha.fail("hotspare events | grep 'epoch 99'")
    for program in ("hotspare-arbiter", "hotspare-leased", "hotspare-gate"):
        alpha.succeed(f"hotspare events | grep {program}")
