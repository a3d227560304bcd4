# An HTTPS probe accepts a self-signed certificate, and an error status causes a failover.
# lab-config: outage-budget "6s"; probe "http" "https://127.0.0.1/health" interval="300ms" timeout="2s" fall=2
# lab-unhealthy: alpha is backing off after its probe failed
import subprocess

SITE = """server {
    listen 443 ssl;
    ssl_certificate /etc/nginx/test.crt;
    ssl_certificate_key /etc/nginx/test.key;
    if (-e /run/sick) { return 503; }
    return 200;
}
"""
CERTIFICATE = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop.example -keyout test.key -out test.crt"

for node in (alpha, beta):
    subprocess.run(CERTIFICATE.split(), cwd=node.root / "etc/nginx", check=True, capture_output=True)
    (node.root / "etc/nginx/sites-enabled/tls").write_text(SITE)
start_all()
alpha.wait_for_unit("cluster-probe-1.service")
alpha.wait_until_succeeds("hotspare status")
alpha.fail("hotspare-probe --once http https://127.0.0.1:80/who")
alpha.succeed("touch /run/sick")
beta.wait_for_unit("cluster-probe-1.service")
alpha.succeed("journalctl -o cat -u cluster-probe-1 | grep 'failed 2 times in a row.*503'")
