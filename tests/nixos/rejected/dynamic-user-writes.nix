# Expected error: a user with a fixed uid
{
  systemd.services.shop.serviceConfig = {
    DynamicUser = true;
    ReadWritePaths = [ "/srv/data" ];
  };
}
