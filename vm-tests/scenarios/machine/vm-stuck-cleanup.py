# A killed process that is stuck on a local disk does not leave a tunnel up beside the successor for minutes.
# lab-machines: alpha
# lab-config: unit "tunnel.service"; unit "writer.service"; boot-grace "60s"
UNITS = {
    "tunnel": "Type=oneshot\nRemainAfterExit=yes\nExecStart=touch /run/tunnel\nExecStop=rm /run/tunnel",
    "writer": "ExecStart=sh -c 'while sleep 0.1; do echo > /srv/file; done'",
}
for node in (alpha, beta):
    for name, settings in UNITS.items():
        (node.root / f"etc/systemd/system/{name}.service").write_text(f"[Service]\n{settings}\n")
start_all()
alpha.wait_for_unit("cluster-up.service", timeout=180)
alpha.succeed("mke2fs -q -t ext4 /dev/vdb; echo /dev/vdb /srv ext4 defaults >> /etc/fstab; systemctl daemon-reload; mount /srv")
beta.wait_until_succeeds("hotspare status", timeout=180)

alpha.succeed("fsfreeze --freeze /srv")
alpha.wait_until_succeeds("ps -o stat= -C sh | grep D")
alpha.block()
alpha.wait_for_shutdown(timeout=30)
beta.wait_for_file("/run/tunnel")
