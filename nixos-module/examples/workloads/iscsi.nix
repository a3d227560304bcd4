# An iSCSI target. See docs/guides/iscsi.md.
{ pkgs, ... }:
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "iscsi";
  services.hotspare.groups.default = {
    services = [ "tgtd.service" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/srv/iscsi";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 3260 ];
  systemd.packages = [ pkgs.tgt ];
  systemd.services.tgtd.preStart = "truncate --size '>1G' /srv/iscsi/disk.img";
  environment.etc."tgt/targets.conf".text = ''
    <target iqn.2026-01.test.example:disk>
      backing-store /srv/iscsi/disk.img
      write-cache off
      initiator-address 192.0.2.0/24
    </target>
  '';
}
