# etcd needs one command, and survives power cuts, new secrets, an upgrade, a new standby and hotspare's removal.
# lab-packages: openssh-server openssl rsync e2fsprogs libnbd-bin fuse3 apache2-utils cron sqlite3 php-fpm php-mysql mariadb-server mediawiki pdns-backend-sqlite3 munin munin-node radicale docker-registry etcd-server
# lab-spares: gamma
# lab-slow: yes
from fixtures.application_life import BASIC_AUTH, SET_BASIC_PASSWORD, Application, Life

KEY = """-d '{"key": "'$(printf $VALUE | base64)'"}'"""
application = Application(
    package="etcd-server",
    account="etcd",
    units="etcd",
    data="/var/lib/etcd",
    location=f"{BASIC_AUTH} proxy_set_header Authorization ''; proxy_pass http://127.0.0.1:2479;",
    configure="echo ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=http://127.0.0.1:2479 | xargs -n1 >> /etc/default/etcd",
    set_password=SET_BASIC_PASSWORD,
    write=f"get /v3/kv/put {KEY}",
    read=f"get /v3/kv/range {KEY} | jq '.kvs[0].key | @base64d'",
)
Life(application, alpha, beta, witness, gamma).run()
