# Adapts the units of other NixOS modules to running in a group.
{ config, lib, ... }:
let
  cfg = config.services.hotspare;
  inherit (lib) mkIf types;
  inherit (import ./topology.nix { inherit config lib; })
    concatLocalGroups
    gatedServicesOf
    listedUnits
    ;
  inherit (config.virtualisation.oci-containers) backend containers;

  # Adds `module` to every element of another module's option. Unlike a definition, this creates no elements.
  extendEach = module: lib.mkOption { type = types.attrsOf (types.submodule module); };

  disableAtBoot =
    suffix:
    lib.genAttrs
      (map (lib.removeSuffix suffix) (
        lib.filter (unit: lib.hasSuffix suffix unit && !lib.hasInfix "@" unit) listedUnits
      ))
      (_: {
        wantedBy = lib.mkForce [ ];
      });

  # A container that starts only as a dependency of a gated container is gated as well.
  isGated =
    services: name:
    services ? "${containers.${name}.serviceName or "${backend}-${name}"}.service"
    ||
      !containers.${name}.autoStart
      && lib.any (other: lib.elem name containers.${other}.dependsOn && isGated services other) (
        lib.attrNames containers
      );

  # By default a container runs outside its service's control group, where the gate cannot kill it.
  cgroupOptions =
    container:
    concatLocalGroups (
      name: group:
      lib.optional (isGated (gatedServicesOf group) container) (
        if backend == "podman" then "--cgroups=split" else "--cgroup-parent=cluster-${name}.slice"
      )
    );
in
{
  options.virtualisation.oci-containers.containers = extendEach (
    { name, ... }: { extraOptions = mkIf cfg.enable (lib.mkAfter (cgroupOptions name)); }
  );

  # Some modules, such as PostgreSQL's, start their service through a target of the same name.
  options.systemd.targets = extendEach (
    { name, config, ... }:
    {
      wantedBy = mkIf (
        cfg.enable
        && lib.elem "${name}.service" listedUnits
        && lib.elem "${name}.service" (config.requires ++ config.bindsTo)
      ) (lib.mkForce [ ]);
    }
  );

  config = mkIf cfg.enable {
    systemd.services = disableAtBoot ".service";
    systemd.targets = disableAtBoot ".target";
    systemd.sockets = disableAtBoot ".socket";
    systemd.timers = disableAtBoot ".timer";
    systemd.paths = disableAtBoot ".path";
  };
}
