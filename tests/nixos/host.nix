# Unit tests of what belongs to each host: its backup jobs, its infrastructure and its file systems.
{ evaluate, lib }:
let
  inherit (import ./fixtures.nix { inherit evaluate lib; })
    contains
    daemon
    derived
    expect
    messages
    withGroup
    withModule
    ;
  withFile = withGroup { volumes.data.size = "1GiB"; };
  restic = job: { services.restic.backups.job = job; };
  moves = config: lib.elem "restic-backups-job.timer" (derived config).units;
  outcomeFor =
    paths:
    let
      config = withModule (restic {
        inherit paths;
      });
    in
    [
      (moves config)
      (messages config)
    ];
  image = "/var/lib/hotspare-replicate/data.img";
  imageTimer = {
    systemd.services.image.serviceConfig.ExecStart =
      "/run/current-system/sw/bin/hotspare volume backup data --to /var/lib/backup.img";
    systemd.timers.image.wantedBy = [ "timers.target" ];
  };
  # A unit as a module of nixpkgs defines it.
  unitIn = file: name: unit: { modulesPath, ... }: {
    _file = "${modulesPath}/services/${file}";
    systemd.services.${name} = daemon unit;
  };
  tailscale = unitIn "networking/tailscale.nix" "tailscaled" { };
  tmpfsRoot.fileSystems."/".fsType = "tmpfs";
  persisted = { config, ... }: {
    imports = [ tmpfsRoot ];
    fileSystems = lib.genAttrs config.services.hotspare.persistence.directories (path: {
      device = "/persist${path}";
      options = [ "bind" ];
    });
  };
  readOnlyEtc.system.etc.overlay = {
    enable = true;
    mutable = false;
  };
in
{
  "a backing file in memory is refused" = contains "the file system of ${image} is in memory" (
    messages (withFile tmpfsRoot)
  );
  "state in memory is reported" =
    contains "a reboot erases /etc/systemd/system.control, /var/lib/hotspare," (
      messages (withModule tmpfsRoot)
    );
  "the persistent directories hold the default backing file" = expect "" (
    messages (withFile persisted)
  );
  "a key in a read-only /etc is refused" = contains "node.key cannot exist" (
    messages (withModule readOnlyEtc)
  );
  "a read-only /etc has the mount point for the persistent drop-ins" =
    let
      config = withFile {
        imports = [
          persisted
          readOnlyEtc
        ];
        services.hotspare.keyFile = "/persist/node.key";
      };
    in
    expect
      [ "" true ]
      [
        (messages config)
        (config.environment.etc ? "systemd/system.control/.keep")
      ];
  "a host's VPN, firewall and agents are not proposed for failover" =
    contains "in no group: headscale.service."
      (
        messages (withModule {
          imports = [
            tailscale
            (unitIn "networking/firewalld" "firewalld" { })
            (unitIn "monitoring/beszel-agent.nix" "beszel-agent" { })
            (unitIn "networking/headscale.nix" "headscale" { })
          ];
        })
      );
  "a shutdown stops a VPN after the daemons, unless that would be a cycle" =
    expect [ "tailscaled.service" ]
      (withGroup
        {
          modules = [
            "notes"
            "wg-quick-wg0.service"
          ];
        }
        {
          imports = [
            tailscale
            (unitIn "networking/wg-quick.nix" "wg-quick-wg0" { })
            (unitIn "networking/netbird.nix" "netbird" { after = [ "notes.service" ]; })
            (unitIn "networking/netbird.nix" "netbird-login" { after = [ "netbird.service" ]; })
            (unitIn "networking/nebula.nix" "nebula" { after = [ "multi-user.target" ]; })
          ];
        }
      ).systemd.targets.hotspare-vpn.after;
  "a host without a VPN has no units for that" = expect false (
    (withModule { }).systemd.services ? hotspare-vpn
  );
  "a VPN moves if the group names it" = contains "tailscaled.service" (
    toString
      (derived (
        withGroup {
          modules = [
            "notes"
            "tailscaled.service"
          ];
        } tailscale
      )).units
  );
  "a host's backup job stays on each host without a warning" =
    expect
      (builtins.genList (_: [
        false
        ""
      ]) 5)
      (
        map outcomeFor [
          [ "/" ]
          [ "/var/lib/" ]
          [ "/home/alice" ]
          [
            "/var/lib/notes"
            "/etc"
          ]
          [
            "/var/lib/notes"
            "/home/alice"
          ]
        ]
      );
  "a backup job for the group's data moves with it" =
    expect
      (builtins.genList (_: [
        true
        ""
      ]) 4)
      (
        map outcomeFor [
          [ "/var/lib/notes" ]
          [ "/var/lib/notes-index" ]
          [ "/srv/hotspare" ]
          [
            "/var/lib/notes/uploads"
            "/etc/notes"
            "/tmp/dump"
          ]
        ]
      );
  "a backup job for an unknown dump is reported" =
    contains "in no group: restic-backups-job.service."
      (
        messages (
          withModule (restic {
            paths = [ "/srv/dumps" ];
          })
        )
      );
  "a host's backup job moves if the group names it" = expect true (
    moves (
      withGroup
        {
          modules = [
            "notes"
            "restic.backups.job"
          ];
        }
        (restic {
          paths = [ "/" ];
        })
    )
  );
  "a backup of the backing file is reported" =
    contains ''services.restic.backups."job".exclude = [ "${image}" ];''
      (
        messages (
          withFile (restic {
            paths = [ "/var/lib" ];
            exclude = [
              "/var/cache"
              "*"
            ];
          })
        )
      );
  "a backup of the backing file's persistent directory is reported" =
    contains ''exclude = [ "/persist${image}" ];''
      (
        messages (withFile {
          imports = [ (restic { paths = [ "/persist" ]; }) ];
          fileSystems."/var/lib/hotspare-replicate".device = "/persist/var/lib/hotspare-replicate";
        })
      );
  "excluding the backing file or its directory ends the warning" = expect [ "" "" ] (
    map
      (
        pattern:
        messages (
          withFile (restic {
            paths = [ "/" ];
            exclude = [ pattern ];
          })
        )
      )
      [
        image
        "pp:var/lib/hotspare-replicate/*"
      ]
  );
  "the manual's backup timer and its archiver stay on each host without a warning" =
    let
      config = withFile {
        imports = [
          imageTimer
          (restic { paths = [ "/var/lib/backup.img" ]; })
        ];
      };
    in
    expect
      [
        (derived (withFile { })).units
        ""
      ]
      [ (derived config).units (messages config) ];
}
