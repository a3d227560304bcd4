# Radicale needs one command, and survives power cuts, new secrets, an upgrade, a new standby and hotspare's removal.
# lab-packages: openssh-server openssl rsync e2fsprogs libnbd-bin fuse3 apache2-utils cron sqlite3 php-fpm php-mysql mariadb-server mediawiki pdns-backend-sqlite3 munin munin-node radicale docker-registry etcd-server
# lab-spares: gamma
# lab-slow: yes
from fixtures.application_life import Application, Life

application = Application(
    package="radicale",
    account="radicale",
    units="radicale",
    data="/var/lib/radicale",
    location="proxy_pass http://127.0.0.1:5232;",
    configure="chown -R radicale: /var/lib/radicale; "
    r"printf '[auth]\ntype=htpasswd\nhtpasswd_encryption=plain\n' > /etc/radicale/config; touch /etc/radicale/users",
    set_password="echo anna:$PASSWORD | install -m 640 -g radicale /dev/stdin /etc/radicale/users",
    write="get /anna/$VALUE -X MKCALENDAR",
    read="get /anna/ -X PROPFIND -H 'Depth: 1'",
)
Life(application, alpha, beta, witness, gamma).run()
