# Makes the configuration writable. Each boot restores it.
{ config, lib, ... }:
{
  environment.etc = lib.mkIf config.services.hotspare.enable {
    "hotspare/cluster.kdl".mode = "0644";
  };
  # The scenarios add volumes at runtime.
  systemd.services = lib.mkIf config.services.hotspare.enable {
    "hotspare-replicate@".unitConfig.ConditionPathIsDirectory = lib.mkForce "";
  };
}
