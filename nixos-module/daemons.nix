# Installs the package and the configuration, and starts the daemons.
{
  config,
  hotspareAnalysis,
  lib,
  pkgs,
  options,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (lib) mkIf;
  topology = import ./topology.nix { inherit config lib; };

  arbiterPackage = cfg.package.arbiter or cfg.package;

  # An invalid configuration fails the build. A cross build cannot run the check.
  validated =
    name: source:
    pkgs.runCommand "${name}.kdl" { inherit source; } ''
      ${lib.optionalString (pkgs.stdenv.buildPlatform.canExecute pkgs.stdenv.hostPlatform) ''${lib.getExe' arbiterPackage "hotspare"} check "$source"''}
      cp "$source" $out
    '';
  configFile = validated "cluster" (
    if topology.usesOptions then pkgs.writeText "cluster.kdl" cfg.configText else cfg.configFile
  );
  witnessedClusters = lib.mapAttrs validated cfg.arbiter.clusters;

  # With configFile, the node's roles are unknown here. All daemons start, and unneeded ones stay idle.
  isVoter =
    !topology.usesOptions || lib.elem topology.host (topology.voters ++ topology.previousVoters);
  isCandidate = !topology.usesOptions || cfg.isCandidate;

  daemon = startAtBoot: {
    wantedBy = lib.optional startAtBoot "multi-user.target";
    overrideStrategy = "asDropin";
    restartTriggers = lib.optional cfg.enable configFile;
    # Restart after activation. Staying down during the whole activation could outlast the lease.
    stopIfChanged = false;
    serviceConfig.LoadCredential = [
      ""
      "node.key:${cfg.keyFile}"
    ]
    ++ lib.optional (cfg.secretFile != null) "cluster.secret:${cfg.secretFile}";
  };

  # On SIGHUP a daemon loads the configuration and any new program. The unit contains no store path,
  # so that a switch reloads it unless its settings really changed.
  reloadInPlace = command: {
    overrideStrategy = "asDropin";
    stopIfChanged = false;
    restartTriggers = lib.mkForce [ ];
    reloadTriggers = [
      configFile
      cfg.package
    ];
    environment = {
      PATH = lib.mkForce "/run/current-system/sw/bin";
      LOCALE_ARCHIVE = null;
      TZDIR = null;
    };
    serviceConfig.ExecStart = [
      ""
      "/run/current-system/sw/bin/${command}"
    ];
    serviceConfig.ExecReload = [
      ""
      "/run/current-system/sw/bin/kill -HUP $MAINPID"
    ];
  };

  withPrograms = "PATH=${
    lib.makeBinPath [
      cfg.package
      config.systemd.package
      pkgs.util-linux
    ]
  }:$PATH";

  # The daemons receive secrets as credentials, but commands such as `hotspare doctor` look in /etc.
  linkSecret =
    name: source:
    lib.optionalAttrs (
      source != null && lib.hasPrefix "/" source && source != "/etc/hotspare/${name}"
    ) { "hotspare/${name}" = { inherit source; }; };

  # An instance's overrides.conf hides the template's, so both need the complete settings.
  # The lease client wants the instances, but a switch only starts what a target wants directly.
  replicationUnits = {
    "hotspare-replicate@" = daemon false;
  }
  // lib.listToAttrs (map engine topology.localVolumes);

  # A change of another group does not restart an engine.
  engine = volume: {
    name = "hotspare-replicate@${volume.name}";
    value = daemon true // {
      # A switch reads the drop-ins of the template before those of the instance.
      serviceConfig = (daemon true).serviceConfig // {
        X-RestartIfChanged = true;
      };
      # A standby replicates a removed volume until the primary has closed it.
      unitConfig.X-StopOnRemoval = false;
      restartTriggers = [
        (builtins.hashString "sha256" (textWith {
          ${volume.group} = cfg.groups.${volume.group};
        }))
        (toString topology.volumePorts)
      ];
    };
  };

  textWith =
    groups:
    import ./kdl.nix (
      import ./cluster.nix {
        cfg = cfg // {
          inherit groups;
        };
        inherit lib;
        inherit (hotspareAnalysis) groups;
        inherit (topology) voters;
      }
    );
in
{
  config = lib.mkMerge [
    { services.hotspare.configText = textWith cfg.groups; }

    (mkIf (cfg.enable || cfg.arbiter.enable) {
      users.users.hotspare = {
        isSystemUser = true;
        group = "hotspare";
        description = "hotspare cluster daemons";
      };
      users.groups.hotspare = { };

      environment.etc =
        lib.mapAttrs' (
          name: source: lib.nameValuePair "hotspare/clusters.d/${name}.kdl" { inherit source; }
        ) witnessedClusters
        // linkSecret "node.key" cfg.keyFile
        // linkSecret "cluster.secret" cfg.secretFile;
      systemd.services.hotspare-arbiter = lib.mkMerge [
        (daemon (isVoter || cfg.arbiter.enable || witnessedClusters != { }))
        { restartTriggers = lib.attrValues witnessedClusters; }
      ];
    })

    (mkIf cfg.arbiter.enable {
      environment.systemPackages = [ arbiterPackage ];
      systemd.packages = [ arbiterPackage ];
      # A witness may be deployed before its first cluster exists.
      systemd.services.hotspare-arbiter.unitConfig.ConditionPathExistsGlob = [
        "|/etc/hotspare/cluster.kdl"
        "|/etc/hotspare/clusters.d/*.kdl"
      ];
    })

    (mkIf cfg.enable {
      environment.etc."hotspare/cluster.kdl".source = configFile;
      # `hotspare drill` and `hotspare doctor` run nft.
      environment.systemPackages = [
        cfg.package
        pkgs.nftables
      ];
      services.dbus.packages = [ cfg.package ];
      services.udev.packages = [ cfg.package ];
      # This links the generator as well as the units.
      systemd.packages = [ cfg.package ];

      # The switch then reloads systemd and the daemons. A refusal leaves the active configuration alone, and status
      # reports it. At boot, hotspare-keep.service submits the file.
      system.activationScripts.hotspare-submit = {
        deps = [
          "etc"
          "hotspare-migrate"
        ];
        text = ''
          [ ! -e /run/booted-system ] || ${withPrograms} hotspare apply --no-reload || true
        '';
      };

      systemd.services = replicationUnits // {
        hotspare-heartbeat = daemon true;
        # On a busy host, a restart can outlast the lease, because it waits for the arbiter's restart.
        hotspare-leased = lib.mkMerge [
          (daemon isCandidate)
          (reloadInPlace "hotspare-leased")
          {
            serviceConfig.ExecStop = [
              ""
              "-+/run/current-system/sw/bin/hotspare-gate %n --act leave"
            ];
          }
        ];
        # A restart would wait for a disk that hangs. The generator makes the arbiter want the instances, so
        # its restart starts that of a new disk. That of a former disk exits when it reloads. None gets the key.
        "hotspare-quorum-disk@" = reloadInPlace "hotspare-arbiter --quorum-disk %i";
      };
    })

    # A switch would restart the instance of a removed volume, because its template still exists.
    (mkIf (cfg.enable && topology.usesOptions) {
      systemd.services."hotspare-replicate@".restartIfChanged = false;
    })

    # With configFile, only the generator knows the volumes. Starting the lease client again starts their daemons.
    (mkIf (cfg.enable && !topology.usesOptions) {
      systemd.services.hotspare-start-replication = {
        description = "Start the replication of new hotspare volumes";
        wantedBy = [ "multi-user.target" ];
        after = [ "hotspare-leased.service" ];
        restartTriggers = [ configFile ];
        serviceConfig = {
          Type = "oneshot";
          RemainAfterExit = true;
          ExecStart = "systemctl start --no-block hotspare-leased.service";
        };
      };
    })

    # Refuse a switch that would cause a failover, lose quorum or void the promises of a pin.
    # The option exists since NixOS 24.11.
    (lib.optionalAttrs (options.system ? preSwitchChecks) {
      system.preSwitchChecks = mkIf cfg.enable {
        hotspare = ''
          ${withPrograms} hotspare apply --dry-run --file ${configFile}
        '';
      };
    })
  ];
}
