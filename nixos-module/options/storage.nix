# services.hotspare.groups.<name>.volumes and services.hotspare.groups.<name>.shared
lib:
let
  inherit (lib) mkOption types;
  inherit (import ./types.nix lib)
    attrsOf
    defaultsTo
    defaultsToText
    duration
    example
    flag
    hostName
    listOf
    optional
    required
    ;

  mount.options = {
    path = example "/var/lib/postgresql" (
      required types.path "Mount point. Do not list it in {option}`fileSystems`, which would mount it on every node."
    );
    fsType = mkOption {
      type = types.enum [
        "ext4"
        "xfs"
        "btrfs"
      ];
      default = "ext4";
      description = "File system type.";
    };
    options = example [ "noatime" ] (listOf types.str "Mount options.");
  };
  mountOption = optional (types.submodule mount) "File system to mount on the primary before the group's services start.";

  logicalVolume.options = mount.options // {
    logicalVolume = required types.str "Name of the logical volume.";
    size = example "1GiB" (
      defaultsToText "an equal share of the remaining space" types.str "Initial size."
    );
  };
  lvm.options = {
    volumeGroup = required types.str "Name of the volume group.";
    mounts = listOf (types.submodule logicalVolume) "Logical volumes to mount on the primary.";
  };

  backup.options = {
    directory = example "/var/backups/hotspare" (
      required types.str "Directory for the images, on every candidate and outside the groups' mounts."
    );
    every = defaultsTo "1d" duration "Time between two backups.";
    at = defaultsTo "03:00" types.str "Local time of day with which the intervals are aligned.";
    keep = defaultsTo 7 types.ints.positive "Number of images that remain in the directory.";
  };

  abandon.options = {
    generation = required types.str "Data generation to abandon, as written by hotspare.";
    for = required hostName "Node whose outdated replica becomes authoritative.";
    reason = required types.str "The reason that the operator gave.";
  };
in
{
  replica.options = {
    service = example "postgresql.service" (
      required types.str "Service that runs on every candidate and always starts read-only."
    );
    adapter =
      optional
        (types.enum [
          "postgresql"
          "mariadb"
          "valkey"
        ])
        "Adapter that clones, promotes and repairs the service. Without one, the group's own services must do that.";
    first = optional hostName "Node that has the data when the group starts for the first time. The others clone it.";
    mode = defaultsTo "available" (types.enum [
      "available"
      "strict"
    ]) "With `strict`, writes wait instead of completing on one node alone. It requires an adapter.";
    abandon = optional (types.submodule abandon) "An operator's decision to continue from an outdated replica and discard newer writes. The cluster keeps its own record of that, so you can remove this option.";
  };

  volume.options = {
    backing = optional types.str "Block device or file that holds the replica on each candidate. Its last few MiB hold the metadata. With {option}`size`, the default is {file}`/var/lib/hotspare-replicate/NAME.img`.";
    backings = example { beta = "/dev/disk/by-id/virtio-data"; } (
      attrsOf types.str "Per-node overrides of {option}`backing`."
    );
    create = flag ''
      Whether to create the replica automatically if the backing device is blank. For a new volume, the
      primary also creates the file system of {option}`mount`. A device with any known signature, such as a file system or a partition table, is never overwritten.'';
    size = example "20GiB" (
      optional types.str "Size of a backing file that each candidate creates, and enlarges when this grows. It implies {option}`create`. A volume never shrinks."
    );
    port = defaultsToText "the next unused port of the cluster" types.port ''
      TCP port for replication. Volumes without this option are numbered from {option}`services.hotspare.port` + 3
      in alphabetical order, so set it on every volume that you add to a running cluster.'';
    metadata = optional types.str "File that holds the metadata instead of the end of the backing device. The device must then have a serial number or a UUID.";
    frontend =
      defaultsToText "`nbd`, unless the volume needs ublk"
        (types.enum [
          "ublk"
          "nbd"
          "socket"
        ])
        "Kernel driver that provides {file}`/dev/hotspare/NAME`. On Linux 6.16 and later, the default is `ublk` if the volume's physical and logical sector sizes differ or the NBD driver is unavailable. `socket` provides only an NBD export on a UNIX socket.";
    asynchronous = {
      nodes = example [ "gamma" ] (
        listOf types.str "Candidates that replicate asynchronously and are never promoted automatically. The first candidate cannot be one of them."
      );
      lag =
        defaultsTo "30s" duration
          "Maximum replication lag. A replica that exceeds it is disconnected and resynced later.";
      lagBytes = example "64MiB" (
        defaultsTo "64MiB" types.str
          "Maximum amount of data to buffer in memory for an asynchronous replica."
      );
    };
    abandon = optional (types.submodule abandon) "An operator's decision to continue from an outdated replica and discard newer writes. The cluster keeps its own record of that, so you can remove this option.";
    backup = optional (types.submodule backup) "Regular backups. One node makes each of them, which is a standby if one is in sync.";
    mount = mountOption;
    luks.keyFile = optional types.str "Key file that encrypts the volume with LUKS. It needs at least 32 random bytes, must be identical on all candidates, and must be outside the Nix store.";
    lvm = optional (types.submodule lvm) "LVM volume group on the volume, as an alternative to {option}`mount`.";
    binds = example { "/var/lib/app" = "/srv/data/app"; } (
      attrsOf types.str "Bind mounts, by mount point. Each source is a directory in one of the volume's file systems."
    );
  };

  sharedDisk.options = {
    device = example "/dev/disk/by-id/wwn-0x60014051a2b3c4d5" (
      required (types.strMatching "/dev/[^[:space:]]+") "Persistent name of a whole disk that is attached to all candidates."
    );
    mount = mountOption;
  };
}
