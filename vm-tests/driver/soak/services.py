"""The services that run beside the database, and their clients."""

from __future__ import annotations

import contextlib
import itertools
import socket
import threading
import time
from dataclasses import dataclass, field
from typing import NamedTuple

from soak.bounds import BUDGET, LOST_REPLICA

# SIGUSR1 deadlocks it, and SIGUSR2 makes it fail without a restart.
LEDGER = r"""use IO::Select;
use IO::Socket::INET;
$0 = 'ledger: serving';
die 'broken here' if -e '/run/ledger-broken';
open my $settings, '<', '/etc/ledger.conf' or die $!;
die 'invalid setting' if <$settings> =~ /typo/;
close $settings;

sub save { my ($name, $text) = @_; open my $file, '>', "/srv/store/$name" or die $!; print $file $text; close $file or die $! }
my ($hangs, $stops);
$SIG{PIPE} = 'IGNORE';
$SIG{USR1} = sub { $hangs = 1 };
$SIG{TERM} = sub { $stops = 1 };
open my $log, '>>', '/srv/store/log' or die $!;
my $server = IO::Socket::INET->new(LocalPort => 9000, Listen => 64, ReuseAddr => 1) or die $!;
my $sockets = IO::Select->new($server);
until ($stops) {
    if ($hangs) {
        close $_ for grep { $_ != $server } $sockets->handles;
        sleep while 1;
    }
    for my $peer ($sockets->can_read(0.2)) {
        if ($peer == $server) { $sockets->add($server->accept); next }
        $sockets->remove($peer);
        sysread $peer, my $request, 99;
        if ($request =~ /(\d+)\n/) {
            save 'spool', 'x' x 65536;
            unlink '/srv/store/spool';
            syswrite($log, " $1\n") == 2 + length $1 and $log->sync or die $!;
            print $peer "stored\n";
        }
        close $peer;
    }
}
if (-e '/run/ledger-stops-slowly') { sleep 3; save 'state', "saved\n" }
"""
# Its probe keeps passing while the ledger hangs.
FRONT = r"""use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalPort => 9001, Listen => 64, ReuseAddr => 1) or die $!;
while (my $peer = $server->accept) {
    sysread $peer, my $request, 4096;
    print $peer 'HTTP/1.0 ', -e '/run/front-broken' ? '503 Broken' : '204 OK', "\r\n\r\n";
}
"""
FILES = {
    "etc/ledger.conf": "",
    "etc/systemd/system/front.service": "[Service]\nExecStart=/usr/bin/perl /usr/local/lib/front\n",
    "etc/systemd/system/ledger.service": "[Service]\nExecStart=/usr/bin/perl /usr/local/lib/ledger\nRestart=on-failure\nRestartPreventExitStatus=SIGUSR2\n",
    "srv/store/log": "",
    "usr/local/lib/front": FRONT,
    "usr/local/lib/ledger": LEDGER,
}


class Reply(NamedTuple):
    number: int
    asked: float
    answered: float


def is_answered(server: socket.socket, number: int) -> bool:
    with contextlib.suppress(OSError):
        server.sendall(b"GET /%d\n" % number)
        return bool(server.recv(99))
    return False


@dataclass
class Client:
    """Sends numbered requests. None waits for another, so that its timeout does not lengthen an outage."""

    address: str
    port: int
    replies: list[Reply] = field(default_factory=list)
    failures: list[float] = field(default_factory=list)
    """When each failed request began."""

    def connect(self) -> socket.socket:
        return socket.create_connection((self.address, self.port), LOST_REPLICA + BUDGET)

    def _request(self, number: int) -> None:
        asked = time.monotonic()
        with contextlib.suppress(OSError), self.connect() as server:
            if is_answered(server, number):
                self.replies.append(Reply(number, asked, time.monotonic()))
                return
        self.failures.append(asked)

    def run(self, is_over: threading.Event) -> None:
        for number in itertools.count(1):
            if is_over.wait(0.2):
                return
            threading.Thread(target=self._request, args=[number], daemon=True).start()
