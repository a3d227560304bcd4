# Sets PATH for hotspare's services. On NixOS, systemd's default PATH holds only systemd's own programs.
{
  config,
  lib,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  topology = import ./topology.nix { inherit config lib; };

  dropIn = {
    overrideStrategy = "asDropin";
    path = [
      "/run/wrappers"
    ]
    ++ cfg.extraPackages
    ++ lib.optionals cfg.enable [
      cfg.package
      pkgs.bash
      pkgs.iproute2
      pkgs.kmod
      pkgs.lvm2
      pkgs.util-linux
    ]
    ++ lib.optional (cfg.enable && (topology.localVolumes != [ ] || !topology.usesOptions)) pkgs.rsync
    ++ [ "/run/current-system/sw" ];
  };

  # systemd applies a drop-in for "name-" to all services with that prefix, including generated and
  # transient ones. The prefix "cluster-" alone would also match services of other software.
  generated = [
    "hotspare-"
    "cluster-address-"
    "cluster-attach-"
    "cluster-check-"
    "cluster-disk-"
    "cluster-probe-"
    "cluster-uplink-"
  ]
  ++
    lib.concatMap
      (name: [
        name
        "${name}@"
      ])
      [
        "cluster-demote"
        "cluster-follow"
        "cluster-lease"
        "cluster-promote"
        "cluster-prove"
        "cluster-up"
      ];

  # A service's own overrides.conf hides the one for its prefix, so these services need their own PATH.
  daemons = [
    "hotspare-converge"
    "hotspare-notify"
    "hotspare-notify@"
    "hotspare-replicate@"
  ]
  ++ map (volume: "hotspare-replicate@${volume.name}") topology.localVolumes;
  # A switch must not interrupt or repeat these.
  jobs = [
    "hotspare-doctor"
    "hotspare-drill"
    "hotspare-fence-test"
    "hotspare-fence@"
    "hotspare-reconcile"
    "hotspare-recover"
    "hotspare-verify@"
  ]
  ++ map (group: "hotspare-mounts@${group}") topology.guardedGroups;
in
{
  systemd.services = lib.mkMerge [
    (lib.mkIf (cfg.enable || cfg.arbiter.enable) {
      hotspare-health = dropIn;
      hotspare-quorum-warning = dropIn // {
        restartIfChanged = false;
      };
    })
    (lib.mkIf cfg.enable (lib.genAttrs (generated ++ daemons) (_: dropIn)))
    (lib.mkIf cfg.enable (lib.genAttrs jobs (_: dropIn // { restartIfChanged = false; })))
  ];
}
