# Two synchronous replicas, and an asynchronous one at a remote site that is never promoted automatically.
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
      gamma = {
        key = "8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=";
        links = [ "198.51.100.3" ];
      };
    };
    groups.default = {
      candidates = [
        "alpha"
        "beta"
        "gamma"
      ];
      volumes.data = {
        backing = "/dev/vg0/data";
        mount.path = "/srv/data";
        asynchronous = {
          nodes = [ "gamma" ];
          lag = "1min"; # beyond this, the replica is disconnected and resynced later
          lagBytes = "256MiB";
        };
      };
      services = [ "shop.service" ];
      addresses = [
        {
          address = "192.0.2.10/24";
          interface = "eth0";
        }
      ];
    };
  };

  systemd.services.shop.script = "exec sleep infinity";
}
