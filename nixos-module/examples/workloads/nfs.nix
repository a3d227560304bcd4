# An NFSv4 server whose clients keep their locks. See docs/guides/nfs.md.
{ config, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "nfs";
  services.hotspare.groups.default = {
    services = [
      "rpc-statd.service"
      "nfsdcld.service"
      "nfs-mountd.service"
      "nfs-server.service"
    ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/srv/nfs";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 2049 ];
  # A former primary must not serve stale data on its own address.
  networking.nftables = {
    enable = true;
    tables.nfs = {
      family = "inet";
      content = ''
        chain output {
          type filter hook output priority filter
          ip saddr 192.0.2.100 accept
          oif != lo tcp sport 2049 drop
        }
      '';
    };
  };
  services.nfs = {
    server.enable = isCandidate;
    server.exports = "/srv/nfs/export 192.0.2.0/24(rw,sync,no_subtree_check,fsid=0)";
    settings.nfsd = {
      scope = "192.0.2.100";
      vers3 = "n";
      "vers4.0" = "n";
    };
    settings.nfsdcld.storagedir = "/srv/nfs/clients";
  };
  systemd.services.nfsdcld.partOf = [ "nfs-server.service" ];
  systemd.tmpfiles.rules = [ "d /srv/nfs/export 0755 nobody" ];
}
