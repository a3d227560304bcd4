"""Valkey with its own replication. Only the writes that WAITAOF confirmed must survive, so the others count as stored."""

from ..workload import ADDRESS, Workload

CLI = "env REDISCLI_AUTH=secret timeout 1 valkey-cli -e"
UNCONFIRMED = "/root/unconfirmed"

WORKLOAD = Workload(
    title="Valkey replication",
    request=f"""replies=$(printf 'SADD orders %s\\nWAITAOF 1 1 100\\n' $N | {CLI} -h {ADDRESS} | tr '\\n' ' ')
        case $replies in "1 1 1 ") ;; "1 "*) echo $N >> {UNCONFIRMED} ;; *) echo "$replies"; exit 1 ;; esac""",
    stored=f"touch {UNCONFIRMED}; {CLI} -h {ADDRESS} SMEMBERS orders && cat {UNCONFIRMED}",
    active_test=f"{CLI} ROLE | grep -qx master",
    crash="systemctl kill -s KILL valkey-server.service",
)
