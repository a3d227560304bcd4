# Unit tests of the rule that every unit and every path is in a group, local by decision, or reported.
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
  withSettings =
    settings:
    messages (withModule {
      services.notes = { inherit settings; };
    });
  withUnit =
    unit:
    messages (withModule {
      systemd.services.notes = unit;
    });

  neighbours = {
    services.nginx.enable = true;
    virtualisation.oci-containers.containers.db.image = "postgres";
    systemd = {
      services = {
        blobs = daemon { };
        copy.script = "cd /var; tar c lib";
        hotspare-backup.serviceConfig.ExecStart = "/root/copy";
        "inbox@".script = "receive";
        "vm@".script = "run";
      };
      sockets.inbox.socketConfig.Accept = true;
      targets.vms.wants = [
        "packaged.service"
        "vm@web.service"
      ];
      timers = lib.genAttrs [ "copy" "hotspare-backup" ] (_: {
        wantedBy = [ "timers.target" ];
      });
    };
  };
  twoModules = {
    _file = "/modules/monitoring.nix";
    options.services = lib.genAttrs [ "agent" "collector" ] (name: {
      enable = lib.mkEnableOption name;
    });
    config = {
      services = lib.genAttrs [ "agent" "collector" ] (_: {
        enable = true;
      });
      systemd.services = lib.genAttrs [ "agent" "collector" ] (_: daemon { });
    };
  };
  # Returns the list that a warning proposes for `exclude`.
  proposed =
    config:
    lib.filter (it: lib.isString it && it != "") (
      builtins.split "[\" ]+" (lib.head (builtins.match ".*exclude = [[]([^]]*)].*" (messages config)))
    );
  besideReplica =
    changes:
    withGroup (changes // { follows = "db"; }) {
      services.hotspare.groups.db = {
        candidates = [
          "alpha"
          "beta"
        ];
        replica.service = "postgresql.service";
      };
      systemd.services.notes-setup.serviceConfig = {
        User = "postgres";
        WorkingDirectory = plain.services.postgresql.dataDir;
      };
    };
  secondGroup = {
    services.nginx.enable = true;
    services.hotspare.groups.web = {
      candidates = [
        "alpha"
        "beta"
      ];
      services = [ "nginx.service" ];
    };
  };
in
{
  "a service is enabled only on the candidates" =
    expect
      [
        [
          true
          true
        ]
        [
          true
          false
        ]
        [
          false
          false
        ]
      ]
      (
        map
          (
            host:
            let
              config = on host group (
                { config, ... }: {
                  services.notes.enable = config.services.hotspare.isCandidate;
                  services.hotspare.groups.jobs.candidates = [ "alpha" ];
                }
              );
            in
            [
              (config.systemd.services ? notes)
              config.services.hotspare.groups.jobs.isCandidate
            ]
          )
          [
            "alpha"
            "beta"
            "witness"
          ]
      );
  "every unit outside the groups is reported" =
    contains "in no group: blobs.service, copy.service, hotspare-backup.service, inbox.socket, nginx.service, packaged.service, podman-db.service, vm@web.service." (
      messages (withModule neighbours)
    );
  "a package's unit that a service pulls in is reported" =
    contains "in no group: index.socket, store.service."
      (withUnit {
        requires = [
          "cluster-lease.service"
          (lib.mkIf true "store.service")
        ];
        wants = [ "index.socket" ];
      });
  "a scheduler of the host is reported, but not proposed for a group" =
    let
      text = messages (
        withModule (
          { modulesPath, ... }: {
            _file = "${modulesPath}/services/scheduling/cron.nix";
            systemd.services.cron = daemon { };
          }
        )
      );
    in
    expect [ true false ] (
      map (it: lib.hasInfix it text) [
        "in no group: cron.service."
        "To make them fail over"
      ]
    );
  "a modular service is not part of the base system" = contains "in no group: shop.service." (
    messages (
      withModule (
        { modulesPath, ... }: {
          _file = "${modulesPath}/system/service/systemd/system.nix";
          systemd.services.shop = daemon { };
        }
      )
    )
  );
  "a package's unit that a modular service pulls in is reported" =
    contains "in no group: shop.service, store.service."
      (
        messages (withModule {
          systemd.services.shop = _: daemon { requires = [ "store.service" ]; };
        })
      );
  "a socket whose service comes from a package has unknown state" =
    let
      withState =
        state:
        messages (
          withGroup {
            modules = [
              "notes"
              "store.socket"
            ];
            inherit state;
          } { systemd.sockets.store.wantedBy = [ "sockets.target" ]; }
        );
    in
    expect
      [ true "" ]
      [
        (lib.hasInfix "where store.socket keeps its state" (withState { }))
        (withState { "store.socket" = [ ]; })
      ];
  "excluding a part of a module is reported" = contains "notes.settings also excludes notes," (
    messages (withGroup { exclude = [ "notes.settings" ]; } { })
  );
  "excluding one of a file's modules is reported" = contains "agent also excludes collector," (
    messages (withGroup { exclude = [ "agent" ]; } twoModules)
  );
  "all modules of a file can be excluded" = expect [ "" "" ] (
    map (exclude: messages (withGroup { inherit exclude; } twoModules)) [
      (proposed (withModule twoModules))
      [
        "agent"
        "services.collector"
      ]
    ]
  );
  "the proposed exclusions end the warning" = expect "" (
    messages (withGroup { exclude = proposed (withModule neighbours); } neighbours)
  );
  "excluding an application keeps the database that it shares" =
    expect [ "/var/lib/postgresql" ]
      (derived (
        withGroup {
          modules = [ "postgresql" ];
          exclude = [ "notes" ];
        } { }
      )).directories;
  "another group is reported" = contains ''follows = "web";'' (messages (withModule secondGroup));
  "each decision about another group ends the warning" = expect [ "" "" "" ] (
    map (decision: messages (withGroup decision secondGroup)) [
      { follows = "web"; }
      { apart = [ ]; }
      { exclude = proposed (withModule secondGroup); }
    ]
  );
  "no name hides a path" =
    contains "refer to /pool/a, /pool/b, /pool/c, /pool/d.db, /srv/certificates, /srv/passwords, which"
      (withSettings {
        token_store = "/pool/a";
        security = "/pool/b";
        Packages = "/pool/c";
        database_url = "sqlite:///pool/d.db";
        path = "/srv/certificates";
        extra = "store /srv/passwords";
      });
  "a path beside a database's URL is reported" =
    contains "refer to /pool/a, /pool/b, which"
      (withSettings {
        arguments = "postgresql:///notes?sslkey=/pool/a mysql:///notes /pool/b";
      });
  "a path is proposed for the module that uses it" = contains ''state."notes" = [ "/srv/books" ];'' (
    messages (
      withGroup
        {
          modules = [
            "nginx"
            "notes"
          ];
        }
        {
          services.nginx.enable = true;
          services.notes.settings.library = "/srv/books";
        }
    )
  );
  "a path that is the first word of another is reported" =
    contains "/srv/Photos, /srv/Photos Archive,"
      (withSettings {
        path = "/srv/Photos";
        root = "/srv/Photos Archive";
      });
  "URLs and the host's own trees are not reported" = expect "" (withSettings {
    base_url = "/notes";
    upstream = "https://example.org/api";
    database = "postgresql:///notes";
    arguments = "--db=postgresql+psycopg2:///notes?host=/run/postgresql --cache redis:///0";
    rule = "Host(`example.org`) && PathPrefix(`/api`)";
    password_file = "/run/secrets/notes";
    extra = "location /api {\n}\n</Directory>";
  });
  "a path in any directive or script is reported" =
    contains "refer to /pool/a, /pool/b, /pool/c, which"
      (withUnit {
        postStop = "cp state /pool/a/$NAME";
        serviceConfig = {
          StandardOutput = "append:/pool/b";
          BindReadOnlyPaths = "/pool/c:/inside";
        };
      });
  "a path that is attached to a short option is reported" =
    contains "refer to /pool/a, /pool/b, which"
      (withUnit {
        postStop = "save -d/pool/a -xC/pool/b old-data/relative";
      });
  "a container's mount that is attached to -v is state" = contains "/pool/uploads" (
    toString
      (derived (
        withGroup { modules = [ "podman-app" ]; } {
          virtualisation.oci-containers.containers.app = {
            image = "app";
            extraOptions = [ "-v/pool/uploads:/data" ];
          };
        }
      )).directories
  );
  "a daemon's directory among the backups is reported" =
    contains "refer to /var/backup/laptops, which"
      (withUnit {
        serviceConfig.ReadWritePaths = "/var/backup/laptops";
      });
  "a file with the service's name does not become a directory" =
    expect (derived plain).directories
      (derived (withModule {
        services.notes.settings.admin = "/var/lib/notes-admin";
      })).directories;
  "excluding a shared tree does not hide a path in it" = contains "refer to /srv/uploads, which" (
    messages (
      withGroup { exclude = [ "/srv/" ]; } {
        services.notes.settings = {
          root = "/srv";
          uploads = "/srv/uploads";
        };
      }
    )
  );
  "the paths of a job that joined are reported" = contains ''exclude = [ "/pool/invoices" ];'' (
    messages (withModule {
      systemd.services.bill.script = "bill /var/lib/notes > /pool/invoices/$DATE";
      systemd.timers.bill.wantedBy = [ "timers.target" ];
    })
  );
  "an instance that is named by its unit has its options read" = contains "refer to /srv/a, which" (
    messages (
      withGroup { modules = [ "redis-a.service" ]; } {
        services.redis.servers = lib.genAttrs [ "a" "b" ] (name: {
          enable = true;
          bind = "/srv/${name}";
        });
      }
    )
  );
  "a container's read-only mount is reported" = contains "refer to /pool/music, which" (
    messages (
      withGroup { modules = [ "podman-app" ]; } {
        virtualisation.oci-containers.containers.app = {
          image = "app";
          volumes = [ "/pool/music:/music:ro" ];
        };
      }
    )
  );
  "a quoted or escaped path is reported whole" =
    contains "refer to /srv/a b, /srv/a c, /srv/a d, /srv/a e, which"
      (
        messages (
          withGroup { state.notes = [ "/srv/a" ]; } {
            services.notes.settings = {
              exports = ''"/srv/a b" *(rw)'';
              command = "scan /srv/a\\ c '--out=/srv/a e' now";
              library = "/srv/a d";
            };
          }
        )
      );
  "a listed service's files are reported beside a replica" = contains "refer to /srv/uploads, which" (
    messages (
      on "alpha" {
        services = [ "shop.service" ];
        replica.service = "postgresql.service";
      } { systemd.services.shop.script = "shop /srv/uploads"; }
    )
  );
  "without data, only a listed service's writable paths are reported" =
    contains "refer to /srv/uploads, which"
      (
        messages (
          on "alpha" { services = [ "shop.service" ]; } {
            systemd.services.shop = {
              script = "shop /srv/pages";
              serviceConfig.ReadWritePaths = "/srv/uploads";
            };
          }
        )
      );
  "a container's named volume is reported" = contains ''exclude = [ "volume:db" ];'' (
    messages (
      withGroup { modules = [ "podman-app" ]; } {
        virtualisation.oci-containers.containers.app = {
          image = "app";
          volumes = [ "db:/data" ];
        };
      }
    )
  );
  "a container with a timer and an nspawn machine are reported" =
    contains "in no group: podman-sync.service, systemd-nspawn@shop.service."
      (
        messages (withModule {
          virtualisation.oci-containers.containers.sync = {
            image = "sync";
            volumes = [ "/var/lib/notes:/data" ];
          };
          systemd.timers.podman-sync.wantedBy = [ "timers.target" ];
          systemd.services."systemd-nspawn@shop".wantedBy = [ "machines.target" ];
        })
      );
  "the account of a job that joined must join too" = contains ''accounts = [ "importer" ];'' (
    messages (withModule {
      users.users.importer.group = "notes";
      systemd.services.fetch = {
        script = "fetch /var/lib/notes/in";
        serviceConfig.User = "importer";
      };
      systemd.timers.fetch.wantedBy = [ "timers.target" ];
    })
  );
  "only the user of a container needs fixed subordinate IDs" = expect [ true false ] (
    map
      (
        user:
        lib.hasInfix ''users.users."notes".subUidRanges'' (
          messages (
            withGroup
              {
                modules = [
                  "notes"
                  "podman-app"
                ];
              }
              {
                virtualisation.oci-containers.containers.app.image = "app";
                systemd.services.podman-app.serviceConfig.User = lib.mkForce user;
                users.users.notes.autoSubUidGidRange = true;
              }
          )
        )
      )
      [
        "notes"
        "root"
      ]
  );
  "a file system below a volume's mount point is reported" =
    contains "mounted on /srv/hotspare/data/fast, so"
      (
        messages (
          withGroup { exclude = [ "/srv" ]; } {
            fileSystems."/srv/hotspare/data/fast" = { };
          }
        )
      );
  "state without modules is refused" = contains "no effect without `modules`" (
    messages (
      withGroup {
        modules = [ ];
        services = [ "notes.service" ];
        state.notes = [ "/var/lib/notes" ];
      } { }
    )
  );
  "a machine that only the group starts has its root reported" =
    contains "refer to /var/lib/machines/shop, which"
      (
        messages (
          withGroup { services = [ "systemd-nspawn@shop.service" ]; } {
            systemd.services."systemd-nspawn@".environment.A = "b";
          }
        )
      );
  "a bind of the state at boot is reported" =
    contains "/export/index would be mounted from its state"
      (
        messages (withModule {
          options.systemd.mounts = lib.mkOption { type = lib.types.listOf lib.types.unspecified; };
          config.systemd.mounts = [
            {
              what = "/var/lib/notes-index";
              where = "/export/index";
              wantedBy = [ "multi-user.target" ];
            }
          ];
        })
      );
  "an application beside a replica is reported" = contains ''modules = [ "notes" ];'' (
    messages (on "alpha" { replica.service = "postgresql.service"; } { })
  );
  "a listed service that needs another group is reported" =
    contains "groups.web needs a service of the group default"
      (
        messages (
          on "alpha" { replica.service = "postgresql.service"; } {
            imports = [ secondGroup ];
            systemd.services.nginx.requires = [ "postgresql.target" ];
          }
        )
      );
  "a replica's data is not the state of its client" = expect [
    "/var/lib/notes"
    "/var/lib/private/notes-index"
  ] ((derived (besideReplica { })).directories ++ (besideReplica { }).warnings);
  "a volume cannot cover a replica" = contains "over the data of a replica" (
    messages (besideReplica {
      state.notes = [ "/var/lib/postgresql" ];
    })
  );
  "an application keeps its home if a replica runs under its account" =
    expect (derived plain).directories
      (derived (
        withGroup { follows = "db"; } {
          services.hotspare.groups.db = {
            candidates = [
              "alpha"
              "beta"
            ];
            replica.service = "cache.service";
          };
          systemd.services.cache = daemon {
            serviceConfig = {
              User = "notes";
              StateDirectory = "cache";
            };
          };
        }
      )).directories;
}
