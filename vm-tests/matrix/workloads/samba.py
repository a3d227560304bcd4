"""Samba, with one new file per request."""

from ..workload import ADDRESS, CANDIDATES, Workload

SMBCLIENT = f"smbclient //{ADDRESS}/files -U shop%secret --use-kerberos=off"

WORKLOAD = Workload(
    title="Samba",
    request=f'echo $N | timeout 2 {SMBCLIENT} -c "put - $N" 2>&1 >/dev/null',
    # Only files of the right size count.
    stored=f"{SMBCLIENT} -c ls | awk '$1 ~ /^[0-9]+$/ && $3 == length($1) + 1 {{ print $1 }}'",
    processes="/usr/sbin/smbd --foreground|smbd: ",
    kernels=CANDIDATES,
)
