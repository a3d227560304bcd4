# Options that apply to this machine only.
{
  config,
  lib,
  pkgs,
  ...
}:
let
  inherit (lib) mkOption types;
  inherit (import ./types.nix lib)
    attrsOf
    defaultsToText
    example
    flag
    listOf
    optional
    ;
in
{
  options.services.hotspare = {
    enable = lib.mkEnableOption "the hotspare high-availability cluster. This machine joins as the node named by {option}`networking.hostName`";
    package = lib.mkPackageOption pkgs "hotspare" { };
    extraPackages = example (lib.literalExpression "[ pkgs.ipmitool pkgs.jq ]") (
      listOf types.package "Packages to add to the `PATH` of probes, health checks, notification scripts and fence agents. {option}`environment.systemPackages` is always included."
    );
    keyFile = mkOption {
      type = types.str;
      default = "/etc/hotspare/node.key";
      description = "Path of this node's private key, created by {command}`hotspare keygen`. It must be outside the Nix store.";
    };
    secretFile = optional types.str "Path of a pre-shared secret that all nodes mix into their handshakes. It must be outside the Nix store.";
    openFirewall = flag "Whether to open the ports for cluster traffic. This does not open the ports of the services in a group.";
    firewallInterfaces = listOf types.str "Interfaces on which to open the ports for cluster traffic. An empty list means all interfaces.";
    firewallVolumePorts = example [ 7403 ] (
      defaultsToText "the ports of the volumes in `groups`" (types.listOf types.port)
        "TCP ports to open for volume replication. This is only needed with {option}`services.hotspare.configFile`."
    );
    unrelatedUnits = example [ "nginx.service" ] (
      listOf types.str "Units that run on this machine for its own purposes, although a group of other nodes lists the same name."
    );
    isCandidate = mkOption {
      type = types.bool;
      readOnly = true;
      default = lib.any (group: group.isCandidate) (lib.attrValues config.services.hotspare.groups);
      defaultText = lib.literalMD "whether any group has `isCandidate`";
      description = "Whether this machine is a candidate of any of {option}`groups`, even if hotspare is disabled. Use it to enable services everywhere but on a witness. The cluster options must not depend on it.";
    };
    derived = mkOption {
      type = types.attrsOf types.anything;
      readOnly = true;
      description = "The `units`, `directories`, `uids` and `gids` that were derived from each group's {option}`modules`. They are also written to {file}`/etc/hotspare/derived.json`.";
    };
    persistence = mkOption {
      type = types.attrsOf (types.listOf types.str);
      readOnly = true;
      description = "The `directories` and `files` that must survive a reboot, in the format of impermanence's `environment.persistence.<path>`.";
    };
    arbiter = {
      enable = lib.mkEnableOption "a standalone hotspare witness, which votes in one or more clusters and runs none of their services";
      clusters = attrsOf types.path "Configuration files of the clusters to vote in. They are installed in {file}`/etc/hotspare/clusters.d`.";
    };
  };
}
