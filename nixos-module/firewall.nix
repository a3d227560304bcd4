# Opens the ports for cluster traffic.
{ config, lib, ... }:
let
  cfg = config.services.hotspare;
  inherit (import ./topology.nix { inherit config lib; }) localGroups usesOptions volumePorts;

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
    (if cfg.firewallVolumePorts == null then volumePorts else cfg.firewallVolumePorts)
    ++ lib.optional (
      !usesOptions || lib.any (group: group.replica != null) (lib.attrValues localGroups)
    ) cfg.port
  );

  # The iptables firewall drops all input while it rebuilds its chain, which can outlast a lease.
  # Rules at the top of INPUT stay in place meanwhile. The nftables firewall reloads atomically.
  usesIptables =
    !config.networking.nftables.enable
    && config.networking.firewall.backend or "iptables" == "iptables";
  interfaceMatches =
    if cfg.firewallInterfaces == [ ] then
      [ "" ]
    else
      map (name: "-i ${name} ") (cfg.firewallInterfaces ++ [ "lo" ]);
  matches =
    map (port: "-p udp --dport ${toString port}") allowedUDPPorts
    ++ map (port: "-p tcp --dport ${toString port}") allowedTCPPorts
    ++ map (port: "-p tcp --sport ${toString port} -m conntrack --ctstate ESTABLISHED") allowedTCPPorts;
  insertRules =
    tool:
    lib.concatMapStrings (rule: "${tool} -w -C ${rule} 2>/dev/null || ${tool} -w -I ${rule}\n") (
      lib.concatMap (
        interface: map (match: "INPUT ${interface}${match} -j ACCEPT") matches
      ) interfaceMatches
    );
in
{
  config = lib.mkIf (cfg.enable || cfg.arbiter.enable) {
    networking.firewall = lib.mkIf cfg.openFirewall {
      allowedUDPPorts = lib.mkIf (cfg.firewallInterfaces == [ ]) allowedUDPPorts;
      allowedTCPPorts = lib.mkIf (cfg.firewallInterfaces == [ ]) allowedTCPPorts;
      extraCommands = lib.mkIf usesIptables (
        insertRules "iptables" + lib.optionalString config.networking.enableIPv6 (insertRules "ip6tables")
      );
      interfaces = lib.genAttrs cfg.firewallInterfaces (_: {
        inherit allowedUDPPorts allowedTCPPorts;
      });
    };

    warnings = lib.optionals config.networking.firewall.enable (
      lib.optional (!cfg.openFirewall) ''
        The firewall may block hotspare's cluster traffic.
        Set services.hotspare.openFirewall = true, or allow UDP ports ${toString allowedUDPPorts} and the TCP ports of the volumes and databases between the nodes.''
      ++
        lib.optional (cfg.enable && cfg.openFirewall && !usesOptions && cfg.firewallVolumePorts == null)
          ''
            services.hotspare.openFirewall cannot derive the replication ports from services.hotspare.configFile.
            Set services.hotspare.firewallVolumePorts, for example to [ ${toString (cfg.port + 3)} ], or to [ ] if the cluster has no volumes.''
    );
  };
}
