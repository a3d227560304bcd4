# Prepares the databases that hotspare's adapters manage. Their pg_hba.conf is in the store, so the adapter cannot edit it.
{ config, lib, ... }:
let
  cfg = config.services.hotspare;
  inherit (import ./topology.nix { inherit config lib; }) concatLocalGroups;

  isAddress = link: builtins.match "[0-9.]+|.*:.*" link != null;
  links = concatLocalGroups (
    _: group:
    lib.optionals (group.replica.adapter or null == "postgresql") (
      lib.filter isAddress (lib.concatMap (name: cfg.nodes.${name}.links or [ ]) group.candidates)
    )
  );
  rule =
    link:
    "host replication,postgres +hotspare ${link}/${
      if lib.hasInfix ":" link then "128" else "32"
    } scram-sha-256\n";
in
{
  services.postgresql = lib.mkIf (cfg.enable && links != [ ]) {
    enableTCPIP = true;
    authentication = lib.mkBefore (lib.concatStrings (map rule links));
  };
}
