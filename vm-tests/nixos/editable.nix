# The configuration file can be changed where it is, until the next boot.
{ config, lib, ... }:
{
  environment.etc = lib.mkIf config.services.hotspare.enable {
    "hotspare/cluster.kdl".mode = "0644";
  };
}
