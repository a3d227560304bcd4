# The first stage of moving a vote from witness to cloud.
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
      cloud = {
        key = "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=";
        links = [ "203.0.113.7" ];
      };
      witness = {
        key = "8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=";
        links = [ "192.0.2.3" ];
      };
    };
    voters = [
      "alpha"
      "beta"
      "cloud"
    ];
    voterChange = {
      generation = 1;
      previous = [
        "alpha"
        "beta"
        "witness"
      ];
      stage = "prepare";
    };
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
