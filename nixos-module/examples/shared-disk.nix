# Two nodes with a shared disk (iSCSI, Fibre Channel or NVMe-oF) and a witness. A persistent reservation
# blocks writes from the former primary. A second, small disk carries heartbeats and poison pills.
{
  services.hotspare = {
    enable = true;
    openFirewall = true;
    cluster = "shop";
    heartbeat.disk = "/dev/disk/by-id/wwn-0x60014051a2b3c4d6"; # initialise it with hotspare-heartbeat format
    nodes = {
      alpha = {
        key = "k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=";
        links = [ "192.0.2.1" ];
        fence = [ { pill = true; } ];
      };
      beta = {
        key = "pGFKr2iVBOLBWx0MhKWG8UEcp2kBiSGZH4rN1JfVrVA=";
        links = [ "192.0.2.2" ];
        fence = [ { pill = true; } ];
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
      shared = [
        {
          device = "/dev/disk/by-id/wwn-0x60014051a2b3c4d5";
          mount = {
            path = "/srv/files";
            options = [ "noatime" ];
          };
        }
      ];
      services = [ "smbd.service" ]; # starts after mounting
      addresses = [
        {
          address = "192.0.2.10/24";
          interface = "eth0";
        }
      ];
    };
  };

  # An ordinary service. It needs no cluster-specific settings.
  systemd.services.smbd.script = "exec sleep infinity";
}
