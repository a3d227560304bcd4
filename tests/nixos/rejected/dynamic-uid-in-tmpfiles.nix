# Expected error: Set users.users.shop.uid
{
  users.users.shop = {
    isSystemUser = true;
    group = "shop";
  };
  users.groups.shop = { };
  systemd.tmpfiles.rules = [ "d '/srv/data/uploads' 0750 shop" ];
}
