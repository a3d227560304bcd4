# Locks keep no role from moving: neither those that a user takes on all our files that he can open, nor 70 of honest scripts. What is root's alone
# tells him so.
# lab-config: volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; hold-down "1s"
from volumes import create_copies, wait_equal

LOCKER = """import fcntl, glob, os, signal
for path in glob.glob("/run/hotspare*/**", recursive=True) + glob.glob("/var/lib/hotspare*/**", recursive=True) + ["/var/lib/data.img"]:
    try:
        fcntl.flock(os.open(path, os.O_RDONLY | os.O_NONBLOCK), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        pass
print("there", flush=True)
signal.pause()
"""
for node in (alpha, beta, witness):
    with (node.root / "etc/hotspare/cluster.kdl").open("a") as file:
        file.writelines(f'group "job{n}" {{ candidates "alpha"; outage-budget "20s"; }}\n' for n in range(70))
start_all()
for node in (alpha, beta):
    node.succeed("systemctl stop hotspare-replicate@data; truncate -s 16M /var/lib/data.img; chmod 644 /var/lib/data.img")
create_copies(alpha, beta)
wait_equal(alpha, beta)
alpha.wait_for_unit("cluster-up.service")

with subtest("a user hears that it is for root, and is advised nothing that destroys"):
    for command in ("volume status data", "volume verify data", "keygen"):
        status, said = alpha.execute(f"runuser -u nobody -- hotspare {command} 2>&1")
        assert status != 0 and "root" in said and "--force" not in said, (command, status, said)

with subtest("he locks what he can on a standby that has led, and scripts hold 70 locks there: it takes over"):
    alpha.succeed("hotspare switchover --to beta; systemctl stop hotspare-replicate@data")
    alpha.copy_text("/tmp/locker.py", LOCKER)
    alpha.succeed("systemd-run -q -p User=nobody -p StandardOutput=file:/run/locker python3 /tmp/locker.py")
    alpha.wait_until_succeeds("grep there /run/locker")
    alpha.succeed("systemctl start hotspare-replicate@data", timeout=30)
    alpha.succeed("for n in $(seq 0 69); do systemd-run -q hotspare-lease hold job$n --timeout 90 -- sleep 1000; done")
    alpha.wait_until_succeeds("test $(pgrep -cfx 'sleep 1000') = 70", timeout=90)
    wait_equal(beta, alpha)
    beta.crash()
    alpha.wait_for_unit("cluster-up.service")
    client.wait_until_succeeds("curl -sf --max-time 1 http://vip/who | grep -x alpha")
