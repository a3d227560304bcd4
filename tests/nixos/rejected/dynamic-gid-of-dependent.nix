# Expected error: Set users.groups.shop.gid
{
  users.groups.shop = { };
  systemd.services.worker = {
    requires = [ "shop.service" ];
    serviceConfig.Group = "shop";
  };
}
