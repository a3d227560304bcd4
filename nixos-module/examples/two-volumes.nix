# A database with its log on a separate volume. A node is eligible only if both replicas are in sync.
{
  services.hotspare = {
    enable = true;
    openFirewall = true;
    cluster = "shop";
    nodes = {
      alpha = {
        key = "k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=";
        links = [ "192.0.2.1" ];
      };
      beta = {
        key = "pGFKr2iVBOLBWx0MhKWG8UEcp2kBiSGZH4rN1JfVrVA=";
        links = [ "192.0.2.2" ];
      };
      witness = {
        key = "8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=";
        links = [ "192.0.2.3" ];
      };
    };
    groups.default = {
      candidates = [
        "alpha"
        "beta"
      ];
      volumes.data = {
        backing = "/dev/vg0/data";
        port = 7403;
        mount.path = "/srv/database"; # create it with hotspare volume create data --first --format ext4
      };
      volumes.log = {
        backing = "/dev/nvme0n1p3";
        port = 7404;
        # Nested mounts are ordered automatically.
        mount = {
          path = "/srv/database/log";
          fsType = "xfs";
        };
      };
      services = [ "database.service" ]; # starts after mounting
      addresses = [
        {
          address = "192.0.2.10/24";
          interface = "eth0";
        }
      ];
    };
  };

  # An ordinary service. It needs no cluster-specific settings.
  systemd.services.database.script = "exec sleep infinity";
}
