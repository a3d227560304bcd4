# Unit tests of `modules`, and of the warnings about services that a group covers only in part.
{ evaluate, lib }:
let
  inherit (import ./fixtures.nix { inherit evaluate lib; })
    contains
    daemon
    derived
    expect
    group
    messages
    on
    plain
    withGroup
    withModule
    ;

  listed =
    changes:
    on "alpha"
      (
        {
          services = [ "notes.service" ];
          volumes.data = {
            backing = "/dev/vdb";
            mount.path = "/var/lib/notes";
          };
        }
        // changes
      )
      {
        users.users.notes.uid = 400;
        users.groups.notes.gid = 400;
      };
  mariadb =
    on "beta"
      {
        replica = {
          service = "mysql.service";
          adapter = "mariadb";
        };
      }
      {
        services.mysql.enable = true;
        systemd.services.mysql.postStart = lib.mkAfter "fill them";
      };
in
{
  "a module brings its units, database, state and IDs" = expect {
    units = [
      "notes-index.service"
      "notes-index.timer"
      "notes-setup.service"
      "notes.service"
      "postgresql-setup.service"
      "postgresql.service"
      "postgresql.target"
    ];
    directories = [
      "/var/lib/notes"
      "/var/lib/postgresql"
      "/var/lib/private/notes-index"
    ];
    uids = {
      notes = 48552;
      postgres = 71;
    };
    gids = {
      notes = 48552;
      postgres = 71;
    };
  } (derived plain);
  "a complete group causes no message" = expect "" (messages plain);
  "a node that fails the checks at boot starts no replica and records nothing" =
    let
      unit = (withModule { }).systemd.services.hotspare-admit-default;
      dependents = [
        "hotspare-replicate@data.service"
        "hotspare-record-locations.service"
      ];
    in
    expect
      [
        dependents
        (dependents ++ [ "systemd-tmpfiles-setup.service" ])
        true
      ]
      [ unit.requiredBy unit.before (lib.hasInfix "verify-locations" unit.serviceConfig.ExecStartPre) ];
  "an explicit uid is kept" =
    expect 400
      (withModule { users.users.notes.uid = lib.mkDefault 400; }).users.users.notes.uid;
  "the user of a modular service gets an ID" = expect [ true true ] (
    let
      config = withGroup { modules = [ "shop.service" ]; } {
        systemd.services.shop = _: daemon { serviceConfig.User = "shop"; };
        users.users.shop.group = "shop";
        users.groups.shop = { };
      };
    in
    map builtins.isInt [
      config.users.users.shop.uid
      config.users.groups.shop.gid
    ]
  );
  "state can be added and excluded" =
    expect [ "/srv/files" "/var/lib/notes" ]
      (derived (
        withGroup {
          state.notes = [ "/srv/files/" ];
          exclude = [
            "postgresql"
            "/var/lib/notes-index"
          ];
        } { }
      )).directories;
  "nodes compare added and excluded state" = contains "// notes +/srv/files -postgresql\n" (
    let
      changes = {
        state.notes = [ "/srv/files" ];
        exclude = [ "postgresql" ];
      };
      witness = on "witness" (group // changes) { services.notes.enable = false; };
    in
    witness.services.hotspare.configText
  );
  "a module cannot be both listed and excluded" = contains "covers all units of notes," (
    messages (withGroup { exclude = [ "notes" ]; } { })
  );
  "one instance of a module can be named" =
    expect [ "redis-a.service" ]
      (derived (
        withGroup { modules = [ "redis.servers.a" ]; } {
          services.redis.servers = lib.genAttrs [ "a" "b-a" ] (_: {
            enable = true;
          });
        }
      )).units;
  "a job that reads the state joins the group" = contains "copy.service copy.timer" (
    toString
      (derived (withModule {
        systemd.services.copy.script = "rsync -a /var/lib/notes/ backup:";
        systemd.timers.copy.wantedBy = [ "timers.target" ];
      })).units
  );
  "another client of the database brings its state" = contains "/var/lib/wiki" (
    toString
      (derived (withModule {
        systemd.services.wiki = daemon {
          requires = [ "postgresql.target" ];
          serviceConfig.StateDirectory = "wiki";
        };
      })).directories
  );
  "a witness need not enable the module" = expect "" (
    messages (on "witness" group { services.notes.enable = false; })
  );
  "a module that is not enabled is refused" = contains "found no units for notes" (
    messages (withModule {
      services.notes.enable = false;
    })
  );
  "state needs a volume" = contains "default.volumes.data = {" (
    messages (withGroup { volumes = { }; } { })
  );
  "the disk of a guest is not mounted for the state" = expect [ true false ] (
    map
      (
        volume:
        lib.hasInfix "uses that device" (
          messages (withModule {
            systemd.services.notes.environment.DRIVE = "file=/dev/hotspare/${volume},format=raw";
          })
        )
      )
      [
        "data"
        "data-vm"
      ]
  );
  "a second volume does not move the state" =
    contains "Set services.hotspare.groups.default.stateVolume"
      (
        messages (withModule {
          services.hotspare.groups.default.volumes.cache.backing = "/dev/vdc";
        })
      );
  "a file system below the state is not hidden" =
    contains "would hide the file systems at /var/lib/notes/big"
      (
        messages (withModule {
          fileSystems."/var/lib/notes/big" = { };
        })
      );
  "a path in a module's settings is reported" = contains ''state."notes" = [ "/srv/uploads" ];'' (
    messages (withModule {
      services.notes.settings.uploads = "/srv/uploads";
    })
  );
  "a database without a dependency is reported" = contains ''modules = [ "mysql" ];'' (
    messages (withModule {
      services.mysql.enable = true;
    })
  );
  "a dependency that may serve the host is reported" = contains ''exclude = [ "vpn.service" ];'' (
    messages (withModule {
      systemd.services.vpn = daemon { };
      systemd.services.notes.requires = [ "vpn.service" ];
    })
  );
  "state that cannot be mounted is reported" = contains "write to /nix/persist/db, which" (
    messages (withModule {
      services.postgresql.dataDir = "/nix/persist/db";
    })
  );
  "a share outside the usual trees is reported" = contains "/pool/concerts" (
    messages (withModule {
      services.notes.settings.path = "/pool/concerts";
    })
  );
  "a share of all home directories is reported" = contains ''[ "/home" ]'' (
    messages (withModule {
      services.notes.settings.path = "/home/%U";
    })
  );
  "a path in an instance's settings is reported" = contains "refer to /srv/a, which" (
    messages (
      withGroup { modules = [ "redis.servers.a" ]; } {
        services.redis.servers = lib.genAttrs [ "a" "b" ] (name: {
          enable = true;
          bind = "/srv/${name}";
        });
      }
    )
  );
  "a job that reads the whole volume joins the group" = contains "copy.timer" (
    toString
      (derived (withModule {
        systemd.services.copy.script = "rsync -a /srv/hotspare/data backup:";
        systemd.timers.copy.wantedBy = [ "timers.target" ];
      })).units
  );
  "the destination of a backup is not proposed for the volume" = expect "" (
    messages (
      withModule (
        { modulesPath, ... }: {
          _file = "${modulesPath}/services/backup/archive.nix";
          systemd.services.archive.script = "archive /var/lib/notes /mnt/backup";
          systemd.timers.archive.wantedBy = [ "timers.target" ];
        }
      )
    )
  );
  "a job's own state is reported" = contains "own state does not: bill.service" (
    messages (withModule {
      systemd.services.bill = {
        script = "bill /var/lib/notes";
        serviceConfig.StateDirectory = "bill";
      };
      systemd.timers.bill.wantedBy = [ "timers.target" ];
    })
  );
  "excluding a parent keeps the state below it" =
    expect (derived plain).directories
      (derived (withGroup { exclude = [ "/var/lib" ]; } { })).directories;
  "unknown state is reported" = contains ''state."app" = [ ];'' (
    messages (withGroup { modules = [ "app" ]; } { systemd.services.app = daemon { }; })
  );
  "a dependent's unknown state is not hidden by the module's" =
    contains ''state."wiki.service" = [ ];''
      (
        messages (withModule {
          systemd.services.wiki = daemon { requires = [ "postgresql.target" ]; };
        })
      );
  "a sandbox shows that a unit has no state" = expect "" (
    messages (withModule {
      systemd.services.wiki = daemon {
        requires = [ "postgresql.target" ];
        serviceConfig.ProtectSystem = "strict";
      };
    })
  );
  "a path under any key and in any tree is reported" = contains "/pool/notes.db" (
    messages (withModule {
      services.notes.settings.store = "/pool/notes.db";
    })
  );
  "write access to a shared tree is reported" = contains "refer to /srv, which" (
    messages (withModule {
      systemd.services.notes.serviceConfig.ReadWritePaths = "/srv";
    })
  );
  "the home of a login account is reported" = contains "refer to /home/alice, which" (
    messages (withModule {
      users.users.alice = {
        isNormalUser = true;
        home = "/home/alice";
        group = "notes";
        uid = 1000;
      };
      systemd.services.notes-setup.serviceConfig.User = "alice";
    })
  );
  "a data directory among the caches is reported" = contains "write to /var/cache/db" (
    messages (withModule {
      services.postgresql.dataDir = "/var/cache/db";
    })
  );
  "all writable mounts of a container count, and no path inside it" =
    let
      config =
        withGroup
          {
            modules = [ "podman-app" ];
            exclude = [ "/pool/c" ];
          }
          {
            services.notes.enable = false;
            virtualisation.oci-containers.containers.app = {
              image = "app";
              extraOptions = [
                "-v"
                "/pool/a:/data"
                "--mount=type=bind,src=/pool/b,dst=/srv/b"
                "--mount=type=bind,src=/pool/c,dst=/c,ro"
              ];
            };
          };
    in
    expect [ "/pool/a" "/pool/b" ] ((derived config).directories ++ config.warnings);
  "only a container's directories keep their numeric owners" =
    let
      config =
        withGroup
          {
            modules = [
              "notes"
              "podman-app"
            ];
          }
          {
            virtualisation.oci-containers.containers.app = {
              image = "app";
              volumes = [ "/pool/a:/data" ];
            };
          };
      spec = config.environment.etc."hotspare/state/default.json".source.text;
    in
    expect [
      "/pool/a"
    ] (builtins.fromJSON (builtins.unsafeDiscardStringContext spec)).guestDirectories;
  "a container can join a group that lists a target" = contains "/pool/a" (
    toString
      (derived (
        withGroup
          {
            modules = [ "podman-app" ];
            services = [ "postgresql.target" ];
          }
          {
            virtualisation.oci-containers.containers.app = {
              image = "app";
              volumes = [ "/pool/a:/data" ];
            };
          }
      )).directories
  );
  "a share below /nix is reported" = contains "write to /nix/persist/share" (
    messages (withModule {
      services.notes.settings.path = "/nix/persist/share";
    })
  );
  "an original among the backups is reported" = contains "refer to /var/backup/laptops, which" (
    messages (withModule {
      services.notes.settings = {
        path = "/var/backup/laptops";
        backup_dir = "/var/backup/notes";
      };
    })
  );
  "a dynamic user cannot own added state" =
    contains "notes-index.service writes to the group's storage with DynamicUser="
      (
        messages (
          withGroup { state.notes = [ "/srv/media" ]; } {
            systemd.services.notes-index.serviceConfig.ReadWritePaths = "/srv/media";
          }
        )
      );
  "a shared group on added state must join" = contains ''accounts = [ "media" ];'' (
    messages (
      withGroup { state.notes = [ "/srv/media" ]; } {
        users.groups.media = { };
        systemd.tmpfiles.rules = [ "d /srv/media 2770 root media" ];
      }
    )
  );
  "the client of a listed database is reported" = contains "in no group: wiki.service" (
    messages (
      on "alpha" {
        services = [ "postgresql.service" ];
        volumes.data = {
          backing = "/dev/vdb";
          mount.path = "/var/lib/postgresql";
        };
      } { systemd.services.wiki = daemon { environment.DB_TYPE = "pgsql"; }; }
    )
  );
  "a path with a space is reported whole" =
    contains ''[ "/pool/Time Machine" "/srv/Family Photos" ]''
      (
        messages (withModule {
          services.notes.settings = {
            path = "/srv/Family Photos";
            root = "/pool/Time Machine";
          };
        })
      );
  "a listed account gets an ID that the volume stores" =
    let
      config = withGroup { accounts = [ "media" ]; } { users.groups.media = { }; };
    in
    expect
      [ config.users.groups.media.gid true ]
      [ (derived config).gids.media (builtins.isInt (derived config).gids.media) ];
  "a misspelt account is refused" = contains "names no user or group of this machine: meida" (
    messages (withGroup { accounts = [ "meida" ]; } { users.groups.media = { }; })
  );
  "an account in the settings must join" = contains ''accounts = [ "share" ];'' (
    messages (withModule {
      services.notes.settings.force_user = "share";
      users.users.share.group = "notes";
    })
  );
  "a manager of virtual machines is reported until that is acknowledged" =
    let
      isReported =
        exclude:
        lib.hasInfix "libvirtd.service starts its guests" (
          messages (
            withGroup {
              modules = [ "libvirtd" ];
              inherit exclude;
            } { systemd.services.libvirtd = daemon { }; }
          )
        );
    in
    expect [ true false ] (
      map isReported [
        [ ]
        [ "machine.slice" ]
      ]
    );
  "a secret that is installed into the state is reported" = contains "sops.secrets refers to" (
    messages (withModule {
      options.sops.secrets = lib.mkOption { type = lib.types.attrsOf (lib.types.attrsOf lib.types.str); };
      config.sops.secrets.notes.path = "/var/lib/notes/secrets.yaml";
    })
  );
  "a host's file that contains a module is reported" = contains ''exclude = [ "fan.service" ];'' (
    messages (withGroup { modules = [ "wiki" ]; } ./mixed-host.nix)
  );
  "a local mount on the state is reported" = contains "mounted on /var/lib/notes/files, so" (
    messages (withModule {
      options.systemd.mounts = lib.mkOption { type = lib.types.listOf lib.types.unspecified; };
      config.systemd.mounts = [
        {
          what = "/dev/vdc";
          where = "/var/lib/notes/files";
        }
        {
          what = "nas:/photos";
          where = "/var/lib/notes/photos";
          type = "nfs";
        }
        {
          what = "/var/lib/notes/old";
          where = "/var/lib/notes/new";
        }
      ];
    })
  );
  "a link that leads out of the state is reported" =
    contains "refer to /persist/secrets/notes, /pool/files, which"
      (
        messages (withModule {
          systemd.tmpfiles.rules = [
            "L+ /var/lib/notes/files - - - - /pool/files"
            "L+ /var/lib/notes/env - - - - /persist/secrets/notes"
            "L+ /var/lib/other - - - - /pool/other"
          ];
        })
      );
  "a transaction log among other logs is reported" = contains "write to /var/log/redo, which" (
    messages (withModule {
      services.notes.settings = {
        innodb_log_group_home_dir = "/var/log/redo";
        log_error = "/var/log/errors";
      };
    })
  );
  "a socket's template is gated, and its state and account are reported" =
    let
      config =
        withGroup
          {
            modules = [
              "notes"
              "inbox.socket"
            ];
          }
          {
            users.users.inbox.group = "root";
            systemd.sockets.inbox = {
              wantedBy = [ "sockets.target" ];
              socketConfig.Accept = true;
            };
            systemd.services."inbox@" = {
              script = "receive";
              serviceConfig = {
                StateDirectory = "inbox";
                User = "inbox";
              };
            };
          };
    in
    expect
      [ true true true ]
      [
        (lib.hasInfix "inbox@.service.d" config.systemd.generators.hotspare-nixos-generator.text)
        (lib.hasInfix "refer to /var/lib/inbox," (messages config))
        (lib.hasInfix ''accounts = [ "inbox" ];'' (messages config))
      ];
  "a listed unit gets the line that completes it" = contains ''modules = [ "notes" ];'' (
    messages (listed { })
  );
  "that line ends the warning" = expect "" (
    messages (listed {
      modules = [ "notes" ];
    })
  );
  "state inside a directory that a service shares or takes over is reported" =
    expect [ true true true false ]
      (
        map
          (
            module:
            lib.hasInfix "inside /var/lib/notes, which" (
              messages (
                withGroup {
                  volumes.data = {
                    backing = "/dev/vdb";
                    mount.path = "/var/lib/notes";
                  };
                } module
              )
            )
          )
          [
            { systemd.tmpfiles.rules = [ "Z /var/lib/notes 700 notes notes" ]; }
            { systemd.services.notes.postStart = "chown -R notes: /var/lib/notes/"; }
            { services.notes.settings.path = "/var/lib/notes"; }
            { systemd.tmpfiles.rules = [ "Z /var/lib/notes/uploads 700 notes notes" ]; }
          ]
      );
  "a home on a volume gets its owner after mounting" =
    contains "d /var/lib/notes 700 notes notes"
      (listed { }).environment.etc."tmpfiles.d/00-nixos.conf".text;
  "the user of a template instance needs a fixed uid" = contains ''users.users."vm".uid'' (
    messages (
      on "alpha"
        {
          services = [ "vm@web.service" ];
          volumes.data = {
            backing = "/dev/vdb";
            mount.path = "/var/lib/vms/web";
          };
        }
        {
          users.users.vm.group = "root";
          systemd.services."vm@".serviceConfig = {
            User = "vm";
            WorkingDirectory = "/var/lib/vms/%i";
          };
        }
    )
  );
  "a standby without a resolver is reported" = contains "cannot resolve names" (
    messages (on "alpha" { services = [ "bind.service" ]; } { networking.nameservers = [ "::1" ]; })
  );
  "MariaDB's setup moves out of the server's unit" = expect [ "" "create databases\nfill them" ] (
    with mariadb.systemd.services;
    [
      mysql.postStart
      mysql-setup.script
    ]
  );
}
