# PowerDNS needs one command, and survives power cuts, new secrets, an upgrade, a new standby and hotspare's removal.
# lab-packages: openssh-server openssl rsync e2fsprogs libnbd-bin fuse3 apache2-utils cron sqlite3 php-fpm php-mysql mariadb-server mediawiki pdns-backend-sqlite3 munin munin-node radicale docker-registry etcd-server
# lab-spares: gamma
# lab-slow: yes
from fixtures.application_life import Application, Life

ZONES = 'get /api/v1/servers/localhost/zones -H "X-API-Key: $PASSWORD"'
application = Application(
    package="pdns-server",
    account="pdns",
    units="pdns",
    data="/var/lib/powerdns",
    location="proxy_pass http://127.0.0.1:8081;",
    configure=r"""cd /var/lib/powerdns; sqlite3 zones.db < /usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql; chown -R pdns: .
printf 'launch=gsqlite3\ngsqlite3-database=/var/lib/powerdns/zones.db\n' > /etc/powerdns/pdns.d/zones.conf""",
    set_password=r"printf 'api=yes\napi-key=%s\n' $PASSWORD > /etc/powerdns/pdns.d/api.conf; systemctl restart pdns",
    write=ZONES + """ --json '{"kind": "Native", "name": "'$VALUE'.test."}'""",
    read=ZONES,
)
Life(application, alpha, beta, witness, gamma).run()
