# Unit tests of the module. `configWith` adds a module to examples/volume.nix on the node alpha.
{ lib, configWith }:
let
  expect = expected: actual: { inherit expected actual; };
  contains = part: text: expect part (if lib.hasInfix part text then part else text);
  lines = text: lib.filter lib.isString (builtins.split "\n" text);
  withOptions = hotspare: configWith { services = { inherit hotspare; }; };
  withGroup = default: withOptions { groups = { inherit default; }; };
  kdl = config: config.services.hotspare.configText;
  unit = name: config: config.system.build.units.${name}.text;

  withAdapter =
    adapter:
    withOptions {
      groups.db = {
        candidates = [ "alpha" ];
        replica = {
          inherit adapter;
          service = "db.service";
          mode = "strict";
        };
      };
    };
  addedVolume =
    port:
    withGroup {
      volumes.cache = {
        inherit port;
        backing = "/dev/vdc";
      };
    };
  # Returns the failed assertions and the voter lines of a change from `previous` to alpha, beta and disk-1.
  changeToDisk =
    previous: failover:
    let
      config = withOptions {
        inherit failover;
        quorumDisks = lib.genAttrs [ "disk-0" "disk-1" ] (name: {
          device = "/dev/${name}";
        });
        voters = [
          "alpha"
          "beta"
          "disk-1"
        ];
        voterChange = {
          inherit previous;
          generation = 1;
          stage = "prepare";
        };
      };
    in
    map (it: it.message) (lib.filter (it: !it.assertion) config.assertions)
    ++ lib.filter (lib.hasInfix "voters ") (lines (kdl config));
  ownFile =
    ports:
    withOptions {
      configFile = ../../kdl-examples/volume.kdl;
      groups = lib.mkForce { };
      keyFile = "/run/secrets/key";
      firewallVolumePorts = ports;
    };
  containerOptions =
    backend:
    lib.mapAttrs (_: container: toString container.extraOptions)
      (configWith {
        services.hotspare.groups.default.services = [
          "${backend}-listed.service"
          "stack.target"
        ];
        systemd.targets.stack.wants = [
          "renamed.service"
          "nested.target"
        ];
        systemd.targets.nested.wants = [ "app.service" ];
        systemd.services.app = {
          requires = [ "${backend}-required.service" ];
          wants = [ "${backend}-part.service" ];
        };
        systemd.services."${backend}-part".partOf = [ "app.service" ];
        virtualisation.oci-containers = {
          inherit backend;
          containers = lib.mapAttrs (image: options: options // { inherit image; }) {
            listed.dependsOn = [ "dependency" ];
            dependency.autoStart = false;
            dependent.dependsOn = [ "listed" ];
            member.serviceName = "renamed";
            required.autoStart = false;
            part = { };
            unrelated = { };
          };
        };
      }).virtualisation.oci-containers.containers;
  gatedWith =
    option:
    lib.genAttrs [ "listed" "dependency" "dependent" "member" "required" "part" ] (_: option)
    // {
      unrelated = "";
    };
  postgresqlWantedBy =
    name:
    (configWith {
      services.postgresql.enable = true;
      services.hotspare.groups.default.services = [ name ];
    }).systemd.targets.postgresql.wantedBy;
in
{
  "Podman containers stay in their service" = expect (gatedWith "--cgroups=split") (
    containerOptions "podman"
  );
  "Docker containers run in the group's slice" =
    expect (gatedWith "--cgroup-parent=cluster-default.slice") (containerOptions "docker");
  "a listed service stays enabled, so that a switch starts it again" = expect [
    "multi-user.target"
  ] (postgresqlWantedBy "postgresql.service");
  "explicit ports are rendered" = contains "volume \"cache\" port=7410" (kdl (addedVolume 7410));
  "the firewall opens each volume's port" =
    expect
      [
        [
          7410
          7403
        ]
        [
          7403
          7404
        ]
      ]
      (
        map (port: (addedVolume port).networking.firewall.allowedTCPPorts) [
          7410
          7403
        ]
      );
  "cluster traffic is accepted while the iptables firewall reloads" =
    contains "-I INPUT -p udp --dport 7402 -j ACCEPT"
      (configWith { }).networking.firewall.extraCommands;
  "the nftables firewall gets no iptables commands" =
    expect ""
      (configWith { networking.nftables.enable = true; }).networking.firewall.extraCommands;
  "a switch restarts only the engines of configured volumes" = expect [ true false ] (
    map (name: lib.hasInfix "X-RestartIfChanged=false" (unit name (configWith { }))) [
      "hotspare-replicate@.service"
      "hotspare-replicate@data.service"
    ]
  );
  "an engine overrides that setting of its template" = expect true (
    lib.hasInfix "X-RestartIfChanged=true" (unit "hotspare-replicate@data.service" (configWith { }))
  );
  "a manual pair can gain a quorum disk" = expect [
    "voters \"alpha\" \"beta\" \"disk-1\" failover=\"manual\" generation=1"
    "previous-voters \"alpha\" \"beta\" stage=\"prepare\""
  ] (changeToDisk [ "alpha" "beta" ] "manual");
  "a quorum disk can replace another" = expect [
    "voters \"alpha\" \"beta\" \"disk-1\" generation=1"
    "previous-voters \"alpha\" \"beta\" \"disk-0\" stage=\"prepare\""
  ] (changeToDisk [ "alpha" "beta" "disk-0" ] null);
  "a switch reloads the voter of a quorum disk, which gets no key" = expect [ "X-Reload-Triggers" ] (
    map (line: builtins.head (builtins.split "=" line)) (
      lib.filter (line: lib.hasInfix builtins.storeDir line || lib.hasInfix "Credential" line) (
        lines (unit "hotspare-quorum-disk@.service" (ownFile null))
      )
    )
  );
  "a switch rebinds the metrics socket when its port changes" =
    expect [ "" "9000" ]
      (withOptions {
        metrics = {
          enable = true;
          port = 9000;
        };
      }).systemd.services.hotspare-metrics-rebind.restartTriggers;
  "order-dependent ports cause a warning" = contains "alphabetical order" (
    toString (addedVolume null).warnings
  );
  "configFile warns about closed ports" = contains "firewallVolumePorts" (
    toString (ownFile null).warnings
  );
  "configFile opens the listed ports and that of the tunnel" = expect [
    7403
    7400
  ] (ownFile [ 7403 ]).networking.firewall.allowedTCPPorts;
  "configFile passes the key to replication" = contains "node.key:/run/secrets/key" (
    unit "hotspare-replicate@.service" (ownFile null)
  );
  "create and importFrom are compared between nodes only in a file with defaults" =
    let
      declared =
        defaults:
        lib.filter (line: builtins.match " *(create|import-from|defaults).*" line != null) (
          lines
            (configWith {
              services.hotspare = {
                inherit defaults;
                groups.default = {
                  importFrom = "beta";
                  volumes.data.create = true;
                };
              };
            }).services.hotspare.configText
        );
    in
    expect
      [
        [
          "    import-from \"beta\" // derived by the NixOS module"
          "        create // derived by the NixOS module"
        ]
        [
          "defaults \"0.7\""
          "    import-from \"beta\""
          "        create"
        ]
      ]
      (
        map declared [
          null
          "0.7"
        ]
      );
  "durations can have fractions" = contains "outage-budget \"1.5s\"" (
    kdl (withGroup {
      outageBudget = "1.5s";
    })
  );
  "abandon is rendered" = contains ''abandon "7" for="alpha" reason="fire"'' (
    kdl (withGroup {
      volumes.data.abandon = {
        generation = "7";
        for = "alpha";
        reason = "fire";
      };
    })
  );
  "storage stacks are rendered" =
    contains
      "luks key-file=\"/run/key\"\n        lvm \"vg\" {\n            mount \"/srv/a\" lv=\"a\" type=\"ext4\"\n        }\n        bind \"/srv/a/b\" \"/var/lib/b\""
      (
        kdl (withGroup {
          volumes.data = {
            mount = lib.mkForce null;
            luks.keyFile = "/run/key";
            lvm = {
              volumeGroup = "vg";
              mounts = [
                {
                  path = "/srv/a";
                  logicalVolume = "a";
                }
              ];
            };
            binds."/var/lib/b" = "/srv/a/b";
          };
        })
      );
  "a replica's options are rendered" =
    contains ''replica "db.service" adapter="valkey" mode="strict"'' (kdl (withAdapter "valkey"));
  "PostgreSQL admits the replication accounts" =
    contains "+hotspare 192.0.2.1/32 scram-sha-256" (withAdapter "postgresql")
    .services.postgresql.authentication;
  "MariaDB reads the adapter's options" =
    contains "-my.cnf\n!includedir /etc/my.cnf.d\n" (withAdapter "mariadb")
    .services.mysql.configFile.text;
  "settings are appended" = contains ''voters "alpha"'' (
    kdl (withOptions {
      settings = [
        {
          name = "voters";
          arguments = [ "alpha" ];
        }
      ];
    })
  );
  "a group has an identity" = contains "hostname \"broker\"\n    address-order \"first\"" (
    kdl (withOptions {
      groups.default.hostName = "broker";
      groups.default.addressOrder = "first";
    })
  );
  "the footprint monitor starts at boot" = contains "multi-user.target" (
    toString (withOptions { footprint.enable = true; }).systemd.services.hotspare-footprint.wantedBy
  );
  "a group can enforce its footprint" =
    let
      node = withOptions { groups.default.footprint = "enforce"; };
    in
    contains "footprint \"enforce\"" (
      if node.systemd.services.hotspare-footprint.enable then node.services.hotspare.configText else ""
    );
  "metrics can listen on IPv6" = contains "ListenStream=\nListenStream=[::1]:7390" (
    unit "hotspare-metrics.socket" (withOptions {
      metrics = {
        enable = true;
        listenAddress = "::1";
      };
    })
  );
  "the drill schedule replaces the default" = contains "OnCalendar=\nOnCalendar=weekly" (
    unit "hotspare-drill.timer" (withOptions {
      drill = {
        enable = true;
        startAt = "weekly";
      };
    })
  );
  "the KDL renderer escapes names and values" = import ./kdl.nix;
}
