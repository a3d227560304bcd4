# Two nodes and nothing else. The standby can fail without effect, and switchovers work as usual. When the
# primary has failed, power it off and run `hotspare force --takeover-from NODE` on the standby.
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
    };
    failover = "manual";
    groups.default = {
      candidates = [
        "alpha"
        "beta"
      ];
      services = [ "nginx.service" ];
      addresses = [
        {
          address = "192.0.2.10/24";
          interface = "eth0";
        }
      ];
    };
  };

  services.nginx.enable = true;
}
