# Expected error: shop.service more than once
{
  services.hotspare.groups.web = {
    candidates = [ "beta" ];
    services = [ "shop.service" ];
  };
}
