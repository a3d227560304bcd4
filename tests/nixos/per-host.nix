# Unit tests of what belongs to one host: agents, names derived from the host name, and persistent state.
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

  withLogin =
    changes: settings:
    withGroup
      (
        {
          modules = [
            "notes"
            "login"
          ];
        }
        // changes
      )
      {
        services.login = {
          enable = true;
        }
        // settings;
        imports = [
          ({ config, ... }: {
            _file = "login.nix";
            options.services.login = {
              enable = lib.mkEnableOption "the server";
              agent.enable = lib.mkEnableOption "the agent";
              cache.enable = lib.mkEnableOption "the NSS cache";
              web.enable = lib.mkEnableOption "the web interface";
              web.settings = lib.mkOption {
                default = { };
                type = lib.types.submodule {
                  options.site = lib.mkOption {
                    type = lib.types.str;
                    default = config.networking.hostName;
                    defaultText = lib.literalExpression "config.networking.hostName";
                  };
                };
              };
            };
            config.systemd.services = {
              login = daemon { serviceConfig.StateDirectory = "login"; };
              login-agent = lib.mkIf config.services.login.agent.enable (daemon { });
              login-cache = lib.mkIf config.services.login.cache.enable (daemon {
                before = [ "nss-user-lookup.target" ];
              });
              login-web-client = lib.mkIf config.services.login.web.enable (daemon { });
            };
          })
        ];
      };
  withAgent = changes: withLogin changes { agent.enable = true; };
  withSettings =
    settings:
    messages (withModule {
      services.notes = { inherit settings; };
    });
  earlyMounts =
    options:
    (withModule {
      options.systemd.mounts = lib.mkOption { type = lib.types.listOf lib.types.unspecified; };
      config.systemd.mounts = [
        {
          inherit options;
          what = "/persist/keep";
          where = "/var/lib/hotspare-keep";
        }
      ];
    }).system.activationScripts.hotspare-persistence.text or "";
in
{
  "an agent beside its server is reported" = contains ''exclude = [ "login-agent.service" ];'' (
    messages (withAgent { })
  );
  "a provider of accounts is reported" = contains "standby: login-cache.service." (
    messages (withLogin { } { cache.enable = true; })
  );
  "an excluded agent leaves the group alone" =
    let
      node = withAgent { exclude = [ "login-agent.service" ]; };
    in
    expect [ "login.service" ] (
      lib.filter (lib.hasPrefix "login") (derived node).units ++ node.warnings
    );
  "an agent can be named" = expect "" (
    messages (withAgent {
      modules = [
        "notes"
        "login"
        "login-agent.service"
      ];
    })
  );

  "a default from the host name is reported" = contains "nodes: services.login.web.settings.site." (
    messages (withLogin { } { web.enable = true; })
  );
  "such a default is not reported if it is unused, replaced or accepted" = expect [ "" "" "" ] (
    map messages [
      (withLogin { } { })
      (withLogin { } {
        web = {
          enable = true;
          settings.site = "login";
        };
      })
      (withLogin { exclude = [ "option:services.login.web.settings.site" ]; } { web.enable = true; })
    ]
  );
  "a public URL with the host name is reported" =
    contains "nodes: services.notes.settings."
      (withSettings {
        ROOT_URL = "https://alpha.example.org:8443";
      });
  "other uses of the host name are not reported" = expect "" (withSettings {
    ROOT_URL = "https://alphabet.example.org/alpha";
    DATABASE_URL = "postgresql://alpha/notes";
    LISTEN_HOST = "alpha";
  });

  "only a key in /etc/hotspare must be persisted" =
    expect
      [
        [ "/etc/hotspare/node.key" ]
        [ ]
      ]
      (
        map (node: node.services.hotspare.persistence.files) [
          plain
          (withModule { services.hotspare.keyFile = "/run/secrets/key"; })
        ]
      );
  "persistent state is bound before systemd starts" = contains "/var/lib/hotspare-keep" (
    earlyMounts "bind,x-gvfs-hide"
  );
  "other mounts are left to systemd" = expect "" (earlyMounts "noatime");
  "the unit that persists a file is part of the base system" = expect "" (
    messages (withModule {
      systemd.services.persist-key = daemon { wantedBy = [ "local-fs.target" ]; };
    })
  );
  "a group's unit on a witness is refused, unless it is declared unrelated" =
    let
      refusals =
        unrelatedUnits:
        let
          config = on "witness" { services = [ "worker.service" ]; } {
            services.notes.enable = false;
            services.hotspare = { inherit unrelatedUnits; };
            systemd.services.worker = {
              wantedBy = [ "multi-user.target" ];
              script = "run";
            };
          };
        in
        lib.count (it: !it.assertion) config.assertions;
    in
    expect
      [ 1 0 ]
      [
        (refusals [ ])
        (refusals [ "worker.service" ])
      ];
  "a witness runs no footprint monitor" =
    expect false
      (on "witness" (group // { footprint = "enforce"; }) { }).systemd.services.hotspare-footprint.enable;
}
