# Munin needs one command, and survives power cuts, new secrets, an upgrade, a new standby and hotspare's removal.
# lab-packages: openssh-server openssl rsync e2fsprogs libnbd-bin fuse3 apache2-utils cron sqlite3 php-fpm php-mysql mariadb-server mediawiki pdns-backend-sqlite3 munin munin-node radicale docker-registry etcd-server
# lab-spares: gamma
# lab-slow: yes
from fixtures.application_life import BASIC_AUTH, SET_BASIC_PASSWORD, Application, Life

application = Application(
    package="munin",
    account="munin",
    units="munin-node",
    data="/var/lib/munin",
    location=f"{BASIC_AUTH} root /var/lib/munin;",
    set_password=SET_BASIC_PASSWORD,
    write="""ln -sf /usr/share/munin/plugins/load /etc/munin/plugins/$VALUE; systemctl restart munin-node
runuser -u munin /usr/share/munin/munin-update; rm /etc/munin/plugins/$VALUE; ls /var/lib/munin/*/*$VALUE*""",
    read="get /localdomain/localhost.localdomain-$VALUE-load-g.rrd -o /dev/null -w '%{url}'",
    configure="rm -f /etc/munin/plugins/*",
    in_plan="/etc/cron.d/munin also uses /var/lib/munin",
)
Life(application, alpha, beta, witness, gamma).run()
