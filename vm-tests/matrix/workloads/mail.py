"""Postfix and Dovecot. Each request is one message over SMTP, which must then be readable over IMAP."""

from ..testbed import Testbed
from ..trial import Trial
from ..workload import ADDRESS, CANDIDATES, Workload

ACCEPTED = "/run/accepted"
PUBLIC_KEY = "/run/server-key.pem"
SEND = f"curl -sS --connect-timeout 1 -m 3 -T - smtp://{ADDRESS}/client.example.org --mail-from client@example.net --mail-rcpt shop@example.org"
FETCH = f"curl -sS -k --pinnedpubkey {PUBLIC_KEY} -u shop@example.org:secret imaps://{ADDRESS}/INBOX -X 'FETCH 1:* ENVELOPE'"
# Postfix delivers a message after it has accepted it, so the reader gives the queue up to 30 s to drain.
# After a power cut, the first request can also fail while Dovecot rebuilds its index.
READ = f"""cp {ACCEPTED} /run/expected
deadline=$(($(date +%s) + 30))
while {FETCH} 2> /run/fetch-error | grep -oP 'order \\K[0-9]+' > /run/found; grep -qvxFf /run/found /run/expected && [ $(date +%s) -lt $deadline ]; do sleep 1; done
cat /run/found"""


def pin_certificate(testbed: Testbed) -> None:
    """Makes the client insist on alpha's certificate, which the guide has copied to beta."""
    key = testbed["alpha"].succeed("openssl x509 -pubkey -noout -in /etc/dovecot/private/dovecot.pem")
    testbed["client"].copy_text(PUBLIC_KEY, key)


def leave_stale_lock(trial: Trial) -> None:
    """A crash can leave a lock file. If it is empty or names another host, Dovecot waits two minutes for it."""
    trial.primary().succeed("install -o vmail -g vmail /dev/null /srv/mail/shop/Maildir/dovecot-uidlist.lock")
    trial.switch_over()


WORKLOAD = Workload(
    title="Postfix and Dovecot",
    request=rf"printf 'Subject: order %s\r\n\r\n' $N | {SEND} && echo $N >> {ACCEPTED}",
    stored=READ,
    processes="/usr/lib/postfix/sbin/master|qmgr -l|/usr/sbin/dovecot -F",
    kernels=CANDIDATES,
    after_guide=pin_certificate,
    extra_check=leave_stale_lock,
)
