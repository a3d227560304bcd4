# The nodes that all workload examples share. Replace the keys and addresses with your own.
{
  services.hotspare = {
    enable = true;
    openFirewall = true;
    nodes.alpha = {
      key = "k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=";
      links = [ "192.0.2.1" ];
    };
    nodes.beta = {
      key = "pGFKr2iVBOLBWx0MhKWG8UEcp2kBiSGZH4rN1JfVrVA=";
      links = [ "192.0.2.2" ];
    };
    nodes.witness = {
      key = "8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=";
      links = [ "192.0.2.3" ];
    };
    groups.default.candidates = [
      "alpha"
      "beta"
    ];
  };
}
