# The helper of the udev rule still recognises a backing while cluster.kdl is invalid or missing, so the backing stays hidden.
# lab-config: outage-budget "6s"; volume "data" { backing "/var/lib/data.img"; frontend "socket"; }; unit "writer.service"
# lab-slow: yes
# lab-unhealthy: beta's configuration file is missing
from volumes import make_copies

make_copies(alpha, beta)
start_all()
beta.wait_until_succeeds("hotspare status", timeout=90)
for damage in ("true", "echo 'group {' >> /etc/hotspare/cluster.kdl", "rm /etc/hotspare/cluster.kdl"):
    beta.succeed(damage)
    t.assertEqual(beta.succeed("hotspare-replicate --inside /var/lib/data.img"), "HOTSPARE_COPY=data\n")
