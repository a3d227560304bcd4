# Models virtualisation/oci-containers.nix: a start script runs the container in a control group of its own.
{
  config,
  lib,
  option,
  pkgs,
  ...
}:
let
  inherit (lib) types;
  inherit (config.virtualisation.oci-containers) backend containers;
  strings = option (types.listOf types.str) [ ];
  isPodman = backend == "podman";

  containerOptions = { name, ... }: {
    options = {
      image = lib.mkOption { type = types.str; };
      serviceName = option types.str "${backend}-${name}";
      autoStart = option types.bool true;
      cmd = strings;
      dependsOn = strings;
      extraOptions = strings;
      ports = strings;
      volumes = strings;
    };
  };

  service =
    name: container:
    lib.nameValuePair container.serviceName rec {
      wantedBy = lib.optional container.autoStart "multi-user.target";
      wants = [ "network-online.target" ];
      requires = map (other: "${containers.${other}.serviceName}.service") container.dependsOn;
      after = wants ++ requires;
      path = [ pkgs.${backend} ];
      preStart = "${backend} rm -f ${name} || true";
      script = lib.concatStringsSep " \\\n  " (
        [
          "exec ${backend}"
          "run"
          "--name=${name}"
          "--rm"
        ]
        ++ lib.optionals isPodman [
          "--cgroups=enabled"
          "--sdnotify=conmon"
          "-d"
          "--replace"
        ]
        ++ map (port: "-p ${port}") container.ports
        ++ map (volume: "-v ${volume}") container.volumes
        ++ map lib.escapeShellArg (container.extraOptions ++ [ container.image ] ++ container.cmd)
      );
      preStop = "${backend} stop ${name} || true";
      postStop = preStart;
      serviceConfig = {
        Restart = "on-failure";
        TimeoutStartSec = 0;
        TimeoutStopSec = 120;
      }
      // lib.optionalAttrs isPodman {
        Type = "notify";
        NotifyAccess = "all";
        Delegate = true;
        User = "root";
      };
    };
in
{
  options.virtualisation.oci-containers = {
    backend = option (types.enum [
      "podman"
      "docker"
    ]) "podman";
    containers = option (types.attrsOf (types.submodule containerOptions)) { };
  };

  config.systemd.services = lib.mapAttrs' service containers;
}
