# Each node is primary for one group and standby for the other. A third group is a lock for scripts.
{ config, ... }:
{
  services.hotspare = {
    enable = true;
    openFirewall = true;
    cluster = "pair";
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
    groups = {
      web = {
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
        uplinks = [ { ping = "192.0.2.254"; } ]; # the group prefers a node that can reach the router
      };
      db = {
        candidates = [
          "beta"
          "alpha"
        ];
        services = [ "postgresql@17-main.service" ];
        standbyServices = [ "pg-archive.timer" ];
        addresses = [
          {
            address = "192.0.2.20/24";
            interface = "eth0";
          }
        ];
      };
      # `hotspare-lease hold nightly -- backup` runs on at most one node at a time.
      nightly = {
        candidates = [
          "alpha"
          "beta"
        ];
        outageBudget = "10s";
      };
    };
  };

  services.nginx.enable = config.services.hotspare.groups.web.isCandidate;
}
