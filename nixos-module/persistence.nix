# Lists the state that must survive a reboot, and mounts it early on a machine that erases its root file system.
{
  config,
  lib,
  pkgs,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib) commas isWithin splitOn;
  topology = import ./topology.nix { inherit config lib; };

  mounts =
    config.systemd.mounts or [ ]
    ++ lib.mapAttrsToList (_: it: {
      what = it.device;
      where = it.mountPoint;
      type = it.fsType or "";
      options = it.options or [ ];
    }) config.fileSystems;
  optionsOf = mount: splitOn "[ ,]" mount.options;
  binds = lib.filter (
    mount: lib.elem mount.where cfg.persistence.directories && lib.elem "bind" (optionsOf mount)
  ) mounts;
  mountNow = { what, where, ... }: ''
    if [ -d ${lib.escapeShellArg what} ] && ! ${pkgs.util-linux}/bin/mountpoint -q ${where}; then
      ${pkgs.util-linux}/bin/mount --mkdir --bind ${lib.escapeShellArg what} ${where}
    fi
  '';

  initrdMounts = map (it: it // { where = lib.removePrefix "/sysroot" it.where; }) (
    lib.filter (it: lib.hasPrefix "/sysroot/" it.where) (config.boot.initrd.systemd.mounts or [ ])
  );
  isInMemory =
    path:
    let
      parents = lib.filter (mount: isWithin mount.where path) (mounts ++ initrdMounts);
      isInnermost = mount: lib.all (other: isWithin other.where mount.where) parents;
    in
    lib.any (
      mount:
      isInnermost mount
      && lib.elem (mount.type or "") [
        "ramfs"
        "tmpfs"
      ]
    ) parents;
  volatileReplicas = lib.filter isInMemory topology.backingFiles;
  volatileState = lib.filter isInMemory cfg.persistence.directories;
  persist = ''With impermanence, add: environment.persistence."/persist" = config.services.hotspare.persistence;'';

  hasReadOnlyEtc = config.system.etc.overlay.enable or false && !config.system.etc.overlay.mutable;
in
{
  assertions = lib.mkIf (cfg.enable || cfg.arbiter.enable) [
    {
      assertion = volatileReplicas == [ ];
      message = ''
        services.hotspare: the file system of ${commas volatileReplicas} is in memory, so a power failure loses the data.
        Mount a disk there, or set the volume's `backing` to a path on a disk.
        ${persist}'';
    }
    {
      assertion =
        !hasReadOnlyEtc
        || !isWithin "/etc/hotspare" cfg.keyFile
        || config.environment.etc ? ${lib.removePrefix "/etc/" cfg.keyFile};
      message = ''
        services.hotspare.keyFile: ${cfg.keyFile} cannot exist, because /etc is read-only.
        Set it to a persistent path outside /etc. Move the key there, or create it with `hotspare keygen --out PATH`.'';
    }
  ];
  warnings = lib.optional (cfg.enable && volatileState != [ ]) ''
    services.hotspare: a reboot erases ${commas volatileState}, so this node forgets its votes and its place in the cluster.
    ${persist}'';

  # impermanence rejects duplicates and asks for /var/lib/nixos itself, so that directory is not listed.
  services.hotspare.persistence = {
    directories = [
      "/etc/systemd/system.control"
      "/var/lib/hotspare"
      "/var/lib/hotspare-arbiter"
      "/var/lib/hotspare-footprint"
      "/var/lib/hotspare-gate"
      "/var/lib/hotspare-keep"
      "/var/lib/hotspare-replicate"
      "/var/lib/hotspare-volumes"
    ];
    files = lib.filter (file: lib.hasPrefix "/etc/hotspare/" (toString file)) (
      lib.unique (
        [
          cfg.keyFile
          cfg.secretFile
        ]
        ++ map (volume: volume.luks.keyFile) topology.localVolumes
      )
    );
  };

  # Nothing can create this mount point later.
  environment.etc."systemd/system.control/.keep" = lib.mkIf (
    hasReadOnlyEtc && lib.any (mount: mount.where == "/etc/systemd/system.control") binds
  ) { text = ""; };

  # systemd runs generators and loads drop-ins before it mounts anything, but after the activation. This does not
  # depend on `enable`, because the drop-ins must block a group's former units in a generation without hotspare.
  system.activationScripts.hotspare-persistence = lib.mkIf (binds != [ ]) {
    deps = [
      "etc"
      "specialfs"
    ];
    text = lib.concatMapStrings mountNow binds;
  };
}
