# What succeeds on a plain machine also succeeds in a cluster, and healthy units move at most once. SITUATIONS="migrate apt" selects some.
# lab-packages: openssh-server gunicorn haproxy php-fpm dnsmasq-base bind9-host podman crun netavark busybox-static
# lab-slow: yes
import os

from fixtures.situations import Situation, run_batch

BATCH_SIZE = 14
# A file /run/NAME.FLAG has its effect until its modification time.
APPLICATION = """
import os, time
def is_set(flag):
    path = f"/run/{os.environ['NAME']}.{flag}"
    return os.path.exists(path) and time.time() < os.path.getmtime(path)
while is_set("loading"):
    time.sleep(1)
def app(request, respond):
    time.sleep(int(request["QUERY_STRING"] or 0))
    while is_set("blocked"):
        time.sleep(1)
    respond("503 Unavailable" if is_set("error") and request["PATH_INFO"] == "/" else "200 OK", [("Content-Length", "2")])
    return [b"ok"]
"""
FILES = {
    "opt/shop.py": APPLICATION,
    "opt/page.php": "<?php sleep((int) $_SERVER['QUERY_STRING']); echo 'ok';",
    "opt/box/index.html": "ok",
    "etc/containers/containers.conf": "[containers]\nkeyring=false\npids_limit=0\ndefault_sysctls=[]\n",
    "etc/resolv.conf": "",
}
PROBE = "http://127.0.0.1:@PORT/"
STAYS = "(! hotspare status -v) | grep '@NAME.* also faulty on the previous primary'"
DATABASE = "RuntimeDirectory=@NAME\nExecStart=sleep infinity"
WORKER = "ExecStart=sh -c 'while sleep 1; test -d /run/@NAME; do :; done; exit 1'"
BREAKS = "ExecStart=sh -c 'sleep 1; test ! -e /run/@NAME.broken && exec sleep infinity'\nRestart=always\nRestartSec=3"
PHP = {"": "Type=notify\nExecStart=php-fpm8.4 -F -y /etc/@NAME.conf"}
POOL = "[global]\nerror_log=syslog\n[www]\nuser=www-data\nlisten=/run/@NAME.sock\nlisten.mode=0666\npm=static\npm.max_children=2\n"
FASTCGI = "include /etc/nginx/fastcgi_params; fastcgi_param SCRIPT_FILENAME /opt/page.php; fastcgi_pass unix:/run/@NAME.sock;"
# nspawn mounts these read-only, although they belong to the machine's own network namespace.
NETWORK_SYSCTLS = "mount -o bind,rw /proc/sys/net /proc/sys/net\nExecStartPre=mount -o remount,bind,rw /proc/sys/net"
UPGRADE = r"""mkdir -p /root/db/DEBIAN; cd /root/db/DEBIAN
printf 'Package: db\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: db\n' > control
printf '#!/bin/sh\nsystemctl stop @NAME; sleep 40\n' > prerm
printf '#!/bin/sh\nsystemctl start @NAME; systemctl is-active @NAME\n' > postinst
chmod +x p*; cd /root; dpkg-deb -b db; dpkg -i db.deb; dpkg -i db.deb; sleep 20"""


def gunicorn(options="", settings=""):
    """Returns a service that runs /run/NAME.start, if that exists, before it listens."""
    server = f"gunicorn --chdir /opt -b 0.0.0.0:@PORT --timeout 120 {options} shop:app"
    start = f"sh -ec 'test ! -e /run/@NAME.start || . /run/@NAME.start; exec {server}'"
    return {"": f"Environment=NAME=@NAME PYTHONDONTWRITEBYTECODE=1\nKillMode=mixed\nExecStart={start}\n{settings}"}


def nginx(location):
    """Returns a service with the guide's probe on port 1PORT."""
    servers = f"server {{ listen @PORT; location / {{ {location} }} }} server {{ listen 127.0.0.1:1@PORT; return 204; }}"
    config = f"daemon off; pid /run/@NAME.pid; events {{}} http {{ access_log off; {servers} }}"
    return {"-web": f"""ExecStart=sh -c 'echo "{config}" > /run/@NAME.nginx; exec nginx -c /run/@NAME.nginx'"""}


def flag(name, seconds):
    return f"touch -d '+{seconds} sec' /run/@NAME.{name}"


def on_start(command):
    return f"echo '{command}' > /run/@NAME.start"


def hold(connections):
    return f"for _ in $(seq {connections}); do exec {{last}}<>/dev/tcp/$HOST/@PORT; first=${{first:-$last}}; done"


RESTART = "systemctl restart @NAME"
HANGUP = "ExecReload=kill -HUP $MAINPID"
CRASH = "systemctl kill -s KILL --kill-whom=main @NAME"
SITUATIONS = [
    # Starts, and faults that follow the group
    Situation("migrate", gunicorn(), f"{RESTART}; serves 60", PROBE, everywhere=on_start("sleep 25")),
    Situation("preload", gunicorn(), f"{flag('loading', 45)}; {RESTART}; within 20 nc -z $HOST @PORT; get"),
    Situation("reload", gunicorn(settings=HANGUP), f"{flag('loading', 40)}; systemctl reload @NAME; sleep 3; get"),
    Situation("hangup", gunicorn(settings=HANGUP), f"{flag('loading', 15)}; systemctl reload @NAME; sleep 3; get", PROBE),
    Situation("blocked", gunicorn(), f"{flag('blocked', 20)}; sleep 3; get", PROBE),
    Situation("slow", gunicorn(settings="TimeoutStartSec=10min"), f"{RESTART}; serves 130", PROBE, everywhere=on_start("sleep 100")),
    Situation("overdue", gunicorn(settings="TimeoutStartSec=15"), f"{RESTART}; serves 140", PROBE, everywhere=on_start("sleep 80"), moves=1),
    Situation("backend", gunicorn(), "sleep 40; get 'other?60'", PROBE, everywhere=flag("error", 900), moves=1, afterwards=STAYS),
    Situation("minor", gunicorn() | {"-job": BREAKS}, f"{RESTART}-job; sleep 40; get '?70'", everywhere="touch /run/@NAME.broken", moves=1, afterwards=STAYS),
    Situation("release", gunicorn(), f"{RESTART}; sleep 100", everywhere=on_start("sleep 1; exit 1"), moves=3, keeps_moving=True,
              afterwards=f"explains() {{ {STAYS}; }}; within 20 explains; journalctl -u hotspare-leased | awk '/@NAME: service restored/ {{ exit 1 }}'"),
    Situation("php", PHP | nginx(FASTCGI), "systemctl kill -s STOP @NAME; serves 45", file=POOL, moves=1, needs_failover=True),
    Situation("apt", {"": DATABASE, "-job": f"{WORKER}\nRestart=always\nRestartSec=15", "-once": WORKER}, UPGRADE, ready="true",
              afterwards="systemctl is-active @NAME-once"),
    # Busy servers, maintenance and dependents
    Situation("requests", gunicorn("--workers 2"), "requests 40 40 0"),
    Situation("maxconn", {"": "Type=notify\nExecStart=haproxy -Ws -f /etc/@NAME.conf"},
              rf"{hold(4)}; sleep 45; printf 'GET / HTTP/1.0\r\n\r\n' >&$first; grep 200 <&$first",
              file="frontend web\n mode http\n maxconn 2\n backlog 16\n timeout client 1h\n bind :@PORT\n http-request return status 200\n"),
    Situation("dns", {"": "ExecStart=dnsmasq -k -C /etc/@NAME.conf"}, f"{hold(23)}; for _ in $(seq 15); do host -p @PORT -t A a.test $HOST; sleep 3; done",
              file="port=@PORT\nno-resolv\nhost-record=a.test,192.0.2.9\n", ready="within 20 host -p @PORT -t A a.test $HOST"),
    # A client that comes before the firewall rules, or bypasses them, stays in the queue of Podman's listener.
    Situation("box", {"": f"Delegate=yes\nTimeoutStartSec=20\nExecStartPre={NETWORK_SYSCTLS}\nExecStart=podman --storage-driver=vfs --cgroup-manager=cgroupfs run --rm --cgroups=split "
                             "--privileged --ulimit=host -p @PORT:80 -v /usr/bin/busybox:/busybox --rootfs /opt/box /busybox httpd -f"},
              "nft 'add table ip bypass; add chain ip bypass out { type filter hook output priority raw; }; add rule ip bypass out ip daddr 127.0.0.9 notrack'; "
              "nc -z 127.0.0.9 @PORT; sleep 45; ss -Hltn 'sport = :@PORT' | awk '$2 > 0' | grep .; get"),
    Situation("page", nginx("if (-e /run/@NAME.off) { return 503; } return 200;"), "touch /run/@NAME.off; sleep 30; rm /run/@NAME.off; get", "http://127.0.0.1:1@PORT/"),
    Situation("partof", {"": f"{DATABASE}\nRestart=always", "-job": "ExecStart=sleep infinity\n[Unit]\nPartOf=@NAME.service"},
              f"pid=$(systemctl show -P MainPID @NAME-job); {CRASH}; within 20 sh -c \"systemctl show -P MainPID @NAME-job | grep -vx -e 0 -e $pid\"", ready="true"),
    Situation("limit", gunicorn(settings="Restart=always\nRestartSec=30\n[Unit]\nStartLimitBurst=1\nStartLimitIntervalSec=25"),
              f"systemctl reset-failed @NAME; {RESTART}; serves 20; {CRASH}; sleep 2; serves 60"),
    Situation("deadlock", gunicorn("--threads 50", "TimeoutStopSec=2"), f"{flag('blocked', 900)}; serves 30", PROBE, moves=1, needs_failover=True),
    Situation("resume", gunicorn(), f"cluster() {{ test ! -e /etc/hotspare/cluster.kdl || hotspare $1; }}; cluster pause; {flag('error', 12)}; serves 20; cluster resume; get '?15'",
              PROBE, runs_alone=True),
    # Modelled on public reports about liveness probes, which are named by their GitHub threads.
    # helm/charts#10405: the replay of a log after a crash
    Situation("replay", gunicorn(settings="Restart=always"), f"{CRASH}; sleep 2; serves 70", PROBE, everywhere=on_start("sleep 40")),
    # sapcc/openstack-helm#64: errors while the server starts up
    Situation("warmup", gunicorn(), f"systemctl stop @NAME; {flag('error', 40)}; systemctl start @NAME; serves 60", PROBE),
    # sclorg/postgresql-container#320: an upgrade of the data before the server starts
    Situation("convert", gunicorn(settings="ExecStartPre=sh -c 'test ! -e /run/@NAME.old || sleep 40'"), f"touch /run/@NAME.old; {RESTART}; serves 20", PROBE),
    # spotahome/redis-operator#316: no answer to a command while the data is loaded
    Situation("dataset", gunicorn(), f"{flag('loading', 40)}; {RESTART}; serves 60", f"/usr/bin/curl -fs {PROBE}"),
    # kubernetes/kubernetes#107473: a graceful shutdown
    Situation("drain", gunicorn("--graceful-timeout 60"), f"get '?35' & sleep 2; {RESTART}; wait $!; serves 20", PROBE),
    # kubernetes/kubernetes#110083: a probe that shares the queue of an overloaded server
    Situation("overload", gunicorn(), "requests" + " 3" * 15, PROBE),
    # jwbron/egg#2414: an exhausted thread pool
    Situation("threads", gunicorn("--threads 2"), "requests 20 20 20 20", PROBE),
    # i-am-bee/agentstack#751: one request that blocks the whole server
    Situation("blocking", gunicorn(), "requests 40", PROBE),
    # renatomefi/php-fpm-healthcheck#47: all of php-fpm's workers are in use
    Situation("children", PHP | nginx(FASTCGI), "requests 40 40 0", PROBE, file=POOL),
    # pawtograder/platform#946: shared storage stalls for a while
    Situation("storage", gunicorn("--threads 8"), f"{flag('blocked', 35)}; get", PROBE),
]

by_name = {situation.name: situation for situation in SITUATIONS}
names = os.environ.get("SITUATIONS", "").split() or list(by_name)
assert set(names) <= set(by_name), f"SITUATIONS names an unknown situation; choose from {' '.join(by_name)}"

failed = []
for first in range(0, len(names), BATCH_SIZE):
    batch = [by_name[name] for name in names[first : first + BATCH_SIZE]]
    for name, problem in run_batch(batch, FILES, alpha.tree, log).items():
        log.info(f"{name:<9} {problem or 'ok'}")
        failed += [name] if problem else []
t.assertEqual(failed, [])
