# Expected error: Set mount.path = "/var/lib/private/shop"
{ lib, ... }: {
  services.hotspare.groups.default.volumes.data.mount.path = lib.mkForce "/var/lib/shop";
  systemd.services.shop.serviceConfig = {
    DynamicUser = true;
    StateDirectory = "shop";
  };
}
