"""Debian's PostgreSQL on stock machines with hotspare's packages, and a client that records its acknowledged commits."""

from __future__ import annotations

import packages
from machine import Machine

DATA = "/var/lib/postgresql"
UNIT = "postgresql@17-main.service"
SETUP = f"hotspare setup alpha beta witness --unit {UNIT} --address 192.0.2.100/24"
WRITER = """
export PGCONNECT_TIMEOUT=2
while sleep 0.5; do
    n=$(date +%s%N)
    timeout 10 psql -qAt -h alpha,vip -U postgres -c "insert into t values ($n)" && echo $n >> /root/acknowledged
done
"""


def sql(node: Machine, query: str) -> str:
    return node.succeed(f"cd /; runuser -u postgres -- psql -qAt -c '{query}'").strip()


def prepare(alpha: Machine, beta: Machine, witness: Machine) -> None:
    """Installs hotspare, opens PostgreSQL to the network, and creates the table `t` on alpha."""
    built = packages.build("0.1.0")
    packages.logins(alpha, beta, witness)
    packages.install(witness, built)
    witness.succeed("systemctl disable --now postgresql")
    for node in (alpha, beta):
        packages.install(node, built, "hotspare_*.deb ./hotspare-volumes_*.deb")
        node.succeed("pg_conftool set listen_addresses '*'; echo host all all 192.0.2.0/24 trust >> /etc/postgresql/17/main/pg_hba.conf")
        node.succeed(f"systemctl restart {UNIT}; sync")
    sql(alpha, "create table t (n bigint)")


def start_writer(client: Machine) -> None:
    client.copy_text("/root/writer", WRITER)
    client.succeed("touch /root/acknowledged; systemd-run -q --unit=writer bash /root/writer")


def assert_no_commit_lost(client: Machine, primary: Machine) -> None:
    """Waits for a new commit, then checks that `primary` has every acknowledged one."""
    count = int(client.succeed("wc -l < /root/acknowledged"))
    client.wait_until_succeeds(f"test $(wc -l < /root/acknowledged) -gt {count}", timeout=120)
    missing = set(client.succeed("cat /root/acknowledged").split()) - set(sql(primary, "select n from t").split())
    assert not missing, f"{primary.name} lacks acknowledged commits: {missing}"
