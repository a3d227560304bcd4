# Makes the configuration writable. Each boot restores it.
{ config, lib, ... }:
{
  environment.etc = lib.mkIf config.services.hotspare.enable {
    "hotspare/cluster.kdl".mode = "0644";
  };
}
