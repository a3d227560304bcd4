# Adds two groups, so that each node is preferred by one group.
{
  defaults =
    {
      config,
      lib,
      pkgs,
      ...
    }:
    {
      systemd.services = lib.genAttrs [ "db" "mail" ] (_: {
        serviceConfig.ExecStart = "${pkgs.coreutils}/bin/sleep infinity";
      });
      services.hotspare.groups = {
        db = {
          inherit (config.services.hotspare.groups.default) bootGrace outageBudget;
          candidates = [
            "beta"
            "alpha"
          ];
          services = [ "db.service" ];
          addresses = [
            {
              address = "192.0.2.101/24";
              interface = "eth1";
            }
          ];
        };
        mail = {
          inherit (config.services.hotspare.groups.default) bootGrace outageBudget;
          candidates = [
            "witness"
            "beta"
          ];
          services = [ "mail.service" ];
        };
      };
    };
}
