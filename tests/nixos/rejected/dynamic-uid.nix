# Expected error: Set users.users.shop.uid
{
  users.users.shop = {
    isSystemUser = true;
    group = "shop";
  };
  users.groups.shop = { };
  systemd.services.shop.serviceConfig.User = "shop";
}
