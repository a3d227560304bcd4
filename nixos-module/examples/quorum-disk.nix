# Two nodes and a shared SCSI disk as the third voter.
{
  services.hotspare = {
    enable = true;
    openFirewall = true;
    cluster = "demo";
    nodes = {
      alpha = {
        key = "k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=";
        links = [ "192.0.2.1" ];
      };
      beta = {
        key = "pGFKr2iVBOLBWx0MhKWG8UEcp2kBiSGZH4rN1JfVrVA=";
        links = [ "192.0.2.2" ];
      };
    };
    # `hotspare-arbiter --format-disk DEVICE --cluster demo` prints the name.
    quorumDisks.disk-3f9a1c2e.device = "/dev/disk/by-id/wwn-0x6001405a1b2c3d4e5f6a7b8c9d0a1b2c";
    groups.default = {
      candidates = [
        "alpha"
        "beta"
      ];
      addresses = [
        {
          address = "192.0.2.10/24";
          interface = "eth0";
        }
      ];
    };
  };
}
