# Stock Debian servers that no guide covers survive everyday faults on untidy machines. SERVERS="slapd webfs" selects some.
# lab-packages: openssh-server e2fsprogs libnbd-bin fuse3 openssl ldap-utils mosquitto-clients snmp bind9-host atftpd beanstalkd cups-daemon dnsmasq gearman-job-server icecast2 iperf3 lighttpd memcached micro-httpd molly-brown mosquitto munin-node ngircd rrdcached rsync slapd snmpd tinyproxy vsftpd webfs
# lab-slow: yes
import os

from fixtures.stock_servers import Server, run_batch

BATCH_SIZE = 7


def expect(port, request, reply):
    """Returns a client for a protocol of text lines."""
    return rf"exec 3<>/dev/tcp/$HOST/{port}; printf '{request}\r\n' >&3; grep -m1 '{reply}' <&3"


SERVERS = [
    # Socket and path activation
    Server("atftpd", "atftpd.socket", "/srv/tftp", "curl -sS tftp://$HOST/page", "echo page > /srv/tftp/page"),
    Server("beanstalkd", "beanstalkd.socket", "/var/lib/beanstalkd", expect(11300, "list-tubes", "^OK"),
           r"""echo 'BEANSTALKD_EXTRA="-b /var/lib/beanstalkd"' >> default/beanstalkd; mkdir systemd/system/beanstalkd.socket.d
           printf '[Socket]\nListenStream=\nListenStream=11300\n' > systemd/system/beanstalkd.socket.d/listen.conf"""),
    Server("cups-daemon", "cups.service", "/var/spool/cups", "curl -fsS -X OPTIONS $HOST:631",
           "sed -i 's/^Listen localhost:/Port /; /^<Location .>/a Allow all' cups/cupsd.conf"),
    Server("micro-httpd", "micro-httpd.socket", "", "curl -fsS $HOST", has_daemon=False),
    # Type=forking
    Server("dnsmasq", "dnsmasq@lan.service", "", "host -t A printer.test $HOST",
           "echo host-record=printer.test,192.0.2.9 > dnsmasq.d/lan; cp default/dnsmasq default/dnsmasq.lan; systemctl disable dnsmasq"),
    Server("gearman-job-server", "gearman-job-server.service", "", expect(4730, "version", "^OK"),
           "sed -i s/=localhost/=0.0.0.0/ default/gearman-job-server"),
    Server("ngircd", "ngircd.service", "", expect(6667, "QUIT", "^ERROR"), r"printf '[Options]\nDNS = no\nIdent = no\n' >> ngircd/ngircd.conf"),
    # Init scripts
    Server("icecast2", "icecast2.service", "", "curl -fsS $HOST:8000/status-json.xsl"),
    Server("rrdcached", "rrdcached.service", "/var/lib/rrdcached", expect(42217, "STATS", "Statistics"), "echo NETWORK_OPTIONS=-L >> default/rrdcached"),
    # Type=simple
    Server("iperf3", "iperf3.service", "", "iperf3 -c $HOST -n 1K -l 1K -i 0.1 -b 1M"),
    Server("lighttpd", "lighttpd.service", "", "curl -fsS $HOST:8080/index.nginx-debian.html", "sed -i '/^server.port/s/80/8080/' lighttpd/lighttpd.conf"),
    Server("memcached", "memcached.service", "", expect(11211, "version", "^VERSION"), "sed -i '/^-l /d' memcached.conf"),
    Server("molly-brown", "molly-brown@localhost.service", "/var/lib/private/molly-brown",
           r"printf 'gemini://localhost/\r\n' | openssl s_client -quiet -connect $HOST:1965 | grep ^20",
           """mkdir -p molly-brown/certs; cd molly-brown/certs
           openssl req -x509 -newkey ed25519 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout localhost.key -out localhost.crt
           chgrp ssl-cert localhost.key; chmod 640 localhost.key"""),
    Server("rsync", "rsync.service", "", "rsync $HOST::pages", r"printf 'reverse lookup = no\n[pages]\npath = /var/www\n' > rsyncd.conf"),
    Server("tinyproxy", "tinyproxy.service", "", "curl -fsS -x $HOST:8888 tinyproxy.stats", "echo Allow 192.0.2.0/24 >> tinyproxy/tinyproxy.conf"),
    Server("vsftpd", "vsftpd.service", "", "curl -sS ftp://$HOST/", "sed -i /^anonymous_enable/s/NO/YES/ vsftpd.conf"),
    Server("webfs", "webfs.service", "", "curl -fsS $HOST:8001", "echo web_port=8001 >> webfsd.conf"),
    # Type=notify
    Server("mosquitto", "mosquitto.service", "/var/lib/mosquitto", "mosquitto_pub -h $HOST -q 1 -r -t door -m open",
           r"printf 'listener 1883\nallow_anonymous true\n' > mosquitto/conf.d/lan.conf"),
    Server("munin-node", "munin-node.service", "", expect(4949, "version", "version:"), "echo 'allow 192.0.2.*' >> munin/munin-node.conf"),
    Server("slapd", "slapd.service", "/var/lib/ldap", "ldapwhoami -x -H ldap://$HOST"),
    Server("snmpd", "snmpd.service", "/var/lib/snmp", "snmpget -v2c -c public $HOST .1.3.6.1.2.1.1.5.0", "sed -i /^agentaddress/d snmp/snmpd.conf"),
]

by_package = {server.package: server for server in SERVERS}
names = os.environ.get("SERVERS", "").split() or list(by_package)
assert set(names) <= set(by_package), f"SERVERS names an unknown server; choose from {' '.join(by_package)}"
selected = [by_package[name] for name in names]

results = {}
for first in range(0, len(selected), BATCH_SIZE):
    results |= run_batch(selected[first : first + BATCH_SIZE], SERVERS, alpha.tree, log)

for name, steps in results.items():
    log.info(f"{name:<19}" + "  ".join(f"{step} {result:<7}" for step, result in steps.items()))
t.assertEqual([name for name, steps in results.items() if set(steps.values()) - {"ok", "n/a"}], [])
