# Opens the ports for cluster traffic.
{ config, lib, ... }:
let
  cfg = config.services.hotspare;
  inherit (import ./topology.nix { inherit config lib; }) usesOptions volumePorts;

  arbiterPort = cfg.port + 1;
  allowedUDPPorts =
    if cfg.enable then
      [
        cfg.port
        arbiterPort
        (cfg.port + 2)
      ]
    else
      [ arbiterPort ];
  allowedTCPPorts = lib.optionals cfg.enable (
    if cfg.firewallVolumePorts == null then volumePorts else cfg.firewallVolumePorts
  );
in
{
  config = lib.mkIf (cfg.enable || cfg.arbiter.enable) {
    networking.firewall = lib.mkIf cfg.openFirewall {
      allowedUDPPorts = lib.mkIf (cfg.firewallInterfaces == [ ]) allowedUDPPorts;
      allowedTCPPorts = lib.mkIf (cfg.firewallInterfaces == [ ]) allowedTCPPorts;
      interfaces = lib.genAttrs cfg.firewallInterfaces (_: {
        inherit allowedUDPPorts allowedTCPPorts;
      });
    };

    warnings = lib.optionals config.networking.firewall.enable (
      lib.optional (!cfg.openFirewall) ''
        The firewall may block hotspare's cluster traffic.
        Set services.hotspare.openFirewall = true, or allow UDP ports ${toString allowedUDPPorts} and the TCP port of each volume between the nodes.''
      ++
        lib.optional (cfg.enable && cfg.openFirewall && !usesOptions && cfg.firewallVolumePorts == null)
          ''
            services.hotspare.openFirewall cannot derive the replication ports from services.hotspare.configFile.
            Set services.hotspare.firewallVolumePorts, for example to [ ${toString (cfg.port + 3)} ], or to [ ] if the cluster has no volumes.''
    );
  };
}
