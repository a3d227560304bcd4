# Two nodes with a replicated volume, and a witness.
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
        backing = "/dev/vg0/data"; # the default for all candidates
        backings.beta = "/srv/data.img"; # a per-node override
        mount.path = "/srv/data";
        create = true; # only if the device is blank
      };
      services = [ "shop.service" ]; # starts after mounting
      addresses = [
        {
          address = "192.0.2.10/24";
          interface = "eth0";
        }
      ];
    };
  };

  # An ordinary service. It needs no cluster-specific settings.
  systemd.services.shop.script = "exec sleep infinity";
}
