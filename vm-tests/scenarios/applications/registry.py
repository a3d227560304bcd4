# A container registry needs one command, and survives power cuts, new secrets, an upgrade, a new standby and hotspare's removal.
# lab-packages: openssh-server openssl rsync e2fsprogs libnbd-bin fuse3 apache2-utils cron sqlite3 php-fpm php-mysql mariadb-server mediawiki pdns-backend-sqlite3 munin munin-node radicale docker-registry etcd-server
# lab-spares: gamma
# lab-slow: yes
from fixtures.application_life import Application, Life

DIGEST = "sha256:$(printf $VALUE | sha256sum | cut -c-64)"
application = Application(
    package="docker-registry",
    account="docker-registry",
    units="docker-registry",
    data="/var/lib/docker-registry",
    location="proxy_pass http://127.0.0.1:5000;",
    configure="cd /etc/docker/registry; touch users; sed -i 's,path: /etc/docker/registry.*,path: /etc/docker/registry/users,' config.yml",
    set_password="htpasswd -cbB /etc/docker/registry/users anna $PASSWORD",
    write=f"""upload=$(get /v2/shop/blobs/uploads/ -X POST -w '%header{{location}}')
get "/v2${{upload#*/v2}}&digest={DIGEST}" -X PUT -H 'Content-Type: application/octet-stream' -d $VALUE""",
    read=f"get /v2/shop/blobs/{DIGEST}",
)
Life(application, alpha, beta, witness, gamma).run()
