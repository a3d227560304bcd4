# MediaWiki needs one command, and survives power cuts, new secrets, an upgrade, a new standby and hotspare's removal.
# lab-packages: openssh-server openssl rsync e2fsprogs libnbd-bin fuse3 apache2-utils cron sqlite3 php-fpm php-mysql mariadb-server mediawiki pdns-backend-sqlite3 munin munin-node radicale docker-registry etcd-server
# lab-spares: gamma
# lab-slow: yes
from fixtures.application_life import Application, Life

MAINTENANCE = "php /usr/share/mediawiki/maintenance/run.php"
application = Application(
    package="mariadb-server",
    account="mysql",
    units="mariadb php8.4-fpm",
    data="/var/lib/mysql",
    location="root /var/lib/mediawiki; include fastcgi.conf; fastcgi_pass unix:/run/php/php8.4-fpm.sock;",
    configure=f"""systemctl start mariadb; mariadb -e "CREATE DATABASE wiki; GRANT ALL ON wiki.* TO wiki@localhost IDENTIFIED BY 'first'"
{MAINTENANCE} install --confpath /etc/mediawiki --dbname wiki --dbuser wiki --dbpass first --scriptpath '' --pass a-long-password Wiki anna""",
    set_password="""mariadb -e "ALTER USER wiki@localhost IDENTIFIED BY '$PASSWORD'"
sed -i "/wgDBpassword/s/=.*/= '$PASSWORD';/" /etc/mediawiki/LocalSettings.php""",
    write=f"echo $VALUE | {MAINTENANCE} edit Page$VALUE",
    read='get "/index.php?title=Page$VALUE&action=raw"',
    # The extension has a table of its own.
    migrate=f"""echo "wfLoadExtension('Linter');" >> /etc/mediawiki/LocalSettings.php
{MAINTENANCE} update --quick; mariadb wiki -e 'SELECT * FROM linter'""",
)
Life(application, alpha, beta, witness, gamma).run()
