# Two nodes with a shared file system. See docs/guides/quorum-disk-shared.md.
# Both nodes must log in to the target at boot, for example with services.openiscsi and the guide's timeouts.
{
  services.hotspare = {
    enable = true;
    openFirewall = true;
    cluster = "nginx";
    nodes.alpha = {
      key = "k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=";
      links = [ "192.0.2.1" ];
    };
    nodes.beta = {
      key = "pGFKr2iVBOLBWx0MhKWG8UEcp2kBiSGZH4rN1JfVrVA=";
      links = [ "192.0.2.2" ];
    };
    # `hotspare-arbiter --format-disk DEVICE --cluster nginx` prints the name.
    quorumDisks.disk-3f9a1c2e.device = "/dev/disk/by-id/wwn-0x6001405a1b2c3d4e5f6a7b8c9d0a1b2c";
    groups.default = {
      candidates = [
        "alpha"
        "beta"
      ];
      outageBudget = "10s";
      services = [ "nginx.service" ];
      shared = [
        {
          device = "/dev/disk/by-id/wwn-0x6001405a2b2c3d4e5f6a7b8c9d0a1b2c";
          mount = {
            path = "/srv/files";
            options = [ "sync" ];
          };
        }
      ];
      addresses = [
        {
          address = "192.0.2.100/24";
          interface = "eth1";
        }
      ];
    };
  };

  networking.firewall.allowedTCPPorts = [ 80 ];
  services.nginx = {
    enable = true;
    # The file system must belong to the user nginx.
    virtualHosts.files.locations."/" = {
      extraConfig = ''
        root /srv/files;
        autoindex on;
        dav_methods PUT;
        allow 192.0.2.0/24;
        deny all;
      '';
    };
  };
  systemd.services.nginx.serviceConfig.ReadWritePaths = [ "/srv/files" ];
}
