# Unit tests of the versions that the module derives.
{ evaluate, lib }:
let
  inherit (import ./fixtures.nix { inherit evaluate lib; })
    expect
    withGroup
    ;

  versionsOf =
    config:
    (builtins.fromJSON (
      builtins.unsafeDiscardStringContext config.environment.etc."hotspare/state/default.json".source.text
    )).versions;

  inStore = name: "${builtins.storeDir}/${lib.concatStrings (builtins.genList (_: "0") 32)}-${name}";
  service = name: command: {
    systemd.services.${name}.serviceConfig = {
      ExecStart = command;
      StateDirectory = name;
    };
  };
  versionOfCommand =
    command:
    (versionsOf (withGroup { modules = [ "shop.service" ]; } (service "shop" command)))."shop.service"
      or null;
  packageOption = settings: lib.mkOption (settings // { type = lib.types.unspecified; });
  withPackage = package: {
    options.services.notes.package = packageOption package;
  };
  notes = withPackage { default.version = "2.1"; };
  proxy.systemd.services.proxy.serviceConfig.ExecStart = "${inStore "proxy-1.2"}/bin/proxy";
in
{
  "a module and its database have the versions of their packages" =
    expect
      {
        notes = "2.1";
        postgresql = "17.4";
      }
      (
        versionsOf (
          withGroup { } {
            imports = [
              notes
              { options.services.postgresql.package = packageOption { default.version = "17.4"; }; }
            ];
          }
        )
      );
  "a package without a value or a version is ignored" =
    expect
      [
        { }
        { }
        { }
      ]
      (
        map (package: versionsOf (withGroup { } (withPackage package))) [
          { }
          { default = null; }
          { default.version = throw "unknown"; }
        ]
      );
  "a unit has the version of its program, and not that of an interpreter or a file" =
    expect [ "1.2" "1.2" null null ]
      (
        map versionOfCommand [
          "-${inStore "web-shop-1.2"}/bin/shop"
          "${inStore "nodejs-22.1"}/bin/node ${inStore "shop-1.2"}/server.js"
          "${inStore "bash-5.2"}/bin/bash ${inStore "shop-2.sh"}"
          "${inStore "shop"}/bin/shop"
        ]
      );
  "a container has the version of its tag" = expect [ "1.2" "1.2" null null ] (
    map
      (
        image:
        (versionsOf (
          withGroup { modules = [ "podman-shop.service" ]; } {
            virtualisation.oci-containers.containers.shop = {
              inherit image;
              volumes = [ "/srv/shop:/data" ];
            };
          }
        ))."podman-shop.service" or null
      )
      [
        "registry:5000/shop:1.2"
        "shop:v1.2@sha256:0123"
        "registry:5000/shop"
        "shop:latest@sha256:0123"
      ]
  );
  "a unit without state has a version only if it is listed in a group with data" =
    expect
      [
        { }
        { "proxy.service" = "1.2"; }
        { }
      ]
      (
        map (changes: versionsOf (withGroup changes proxy)) [
          {
            modules = [
              "notes"
              "proxy.service"
            ];
          }
          { services = [ "proxy.service" ]; }
          {
            modules = [ ];
            services = [ "proxy.service" ];
            volumes = { };
          }
        ]
      );
  "a replica has a version" = expect { "proxy.service" = "1.2"; } (
    versionsOf (
      withGroup {
        modules = [ ];
        volumes = { };
        replica.service = "proxy.service";
      } proxy
    )
  );
  "dataVersions overrides and exempts a module, also by one of its units" =
    expect
      [
        { notes = "3"; }
        { notes = "3"; }
        { }
        {
          notes = "2.1";
          postgresql = "17";
        }
      ]
      (
        map (dataVersions: versionsOf (withGroup { inherit dataVersions; } notes)) [
          { notes = "3"; }
          { "notes.service" = "3"; }
          { notes = null; }
          { postgresql = "17"; }
        ]
      );
}
