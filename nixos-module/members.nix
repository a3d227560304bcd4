# Puts the units of a group's `modules` behind its gate, and gives their accounts the same IDs on every node.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib)
    concatAttrs
    extendEach
    isTrue
    overlap
    ;
  inherit (import ./topology.nix { inherit config lib; }) moduleGroups mountPointsOf;
  inherit (hotspareAnalysis) groups inventory;

  # hotspare-generator gates what the first target wants, and what requires the second. The group's addresses wait
  # only for the former, so backups and certificate orders belong to the latter.
  targets =
    name: group:
    let
      inherit (groups.${name}) derived;
      units = lib.subtractLists group.services derived.units;
      isAwaited =
        unit:
        !inventory.isService unit
        || lib.elem unit derived.members.requested
        || !lib.all isTrue (
          inventory.valuesOf unit (it: builtins.toJSON (it.unitConfig.DefaultDependencies or true))
        )
        || (
          if lib.elem "oneshot" (inventory.setting "Type" unit) then
            overlap derived.started (inventory.related [ "before" ] unit)
          else
            inventory.related [ "wantedBy" ] unit
            ++ inventory.setting "Restart" unit
            ++ inventory.requiredBy unit != [ ]
            || lib.any inventory.isTarget (inventory.pulledInBy unit)
        );
      awaited = lib.filter (unit: lib.elem unit derived.started && isAwaited unit) units;
    in
    [
      (lib.nameValuePair "nixos-modules-${name}" {
        description = "Services of group ${name}";
        wants = awaited ++ [ "nixos-members-${name}.target" ];
      })
      (lib.nameValuePair "nixos-members-${name}" {
        description = "Auxiliary units of group ${name}";
        requiredBy = lib.subtractLists awaited units;
      })
    ];

  # Files on volumes store these IDs, so the function must never change. Its range is between the Nix build users
  # and systemd's dynamic users.
  stableId =
    name:
    31000
    + lib.mod (fromTOML "n = 0x${builtins.substring 0 8 (builtins.hashString "sha256" name)}").n 29000;
  accountsOf =
    kind: name: group:
    lib.optionals (mountPointsOf group != [ ]) (
      groups.${name}.derived.members.${kind} ++ inventory.accountKeys kind group.accounts
    );
  # Any other definition takes precedence, and then the analysis is not consulted.
  defaultId =
    kind: key: account:
    lib.mkIf (moduleGroups != { }) (
      lib.mkOverride 1400 (
        if
          !(account.isNormalUser or false) && lib.elem key (concatAttrs (accountsOf kind) moduleGroups)
        then
          stableId account.name
        else
          null
      )
    );
  idsOf =
    kind: id: name: group:
    lib.genAttrs (accountsOf kind name group) (key: config.users.${kind}.${key}.${id});
in
{
  options.users.users = extendEach ({ name, config, ... }: { uid = defaultId "users" name config; });
  options.users.groups = extendEach (
    { name, config, ... }: { gid = defaultId "groups" name config; }
  );

  config = {
    systemd.targets = lib.listToAttrs (concatAttrs targets moduleGroups);
    services.hotspare.derived = lib.mapAttrs (name: group: {
      inherit (groups.${name}.derived) directories units;
      uids = idsOf "users" "uid" name group;
      gids = idsOf "groups" "gid" name group;
    }) moduleGroups;
    environment.etc."hotspare/derived.json" = lib.mkIf (moduleGroups != { }) {
      text = builtins.toJSON cfg.derived;
    };
  };
}
