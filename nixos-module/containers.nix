# Keeps the OCI containers of a group within reach of its gate.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (lib) mkIf;
  inherit (import ./util.nix lib) extendEach;
  inherit (import ./topology.nix { inherit config lib; })
    concatLocalGroups
    gatedServicesOf
    ;
  inherit (config.virtualisation.oci-containers) backend containers;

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
      lib.optional
        (isGated (
          gatedServicesOf group // lib.genAttrs hotspareAnalysis.groups.${name}.derived.members.units (_: { })
        ) container)
        (if backend == "podman" then "--cgroups=split" else "--cgroup-parent=cluster-${name}.slice")
    );
in
{
  options.virtualisation.oci-containers.containers = extendEach (
    { name, ... }: { extraOptions = mkIf cfg.enable (lib.mkAfter (cgroupOptions name)); }
  );
}
