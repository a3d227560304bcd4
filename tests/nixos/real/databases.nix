# Replaces the model's database modules with those of nixpkgs, so that their real units run with Debian's programs.
# The test driver copies this file and the modules into the model.
{
  config,
  lib,
  option,
  pkgs,
  ...
}@arguments:
let
  inherit (lib) types;
  ignored = option types.raw null;
  extendEach = options: lib.mkOption { type = types.attrsOf (types.submodule { inherit options; }); };
  link = name: script: pkgs.runCommand name { } "mkdir -p $out/bin; ${script}";

  postgresql = pkgs.postgresql // {
    version = "17";
    psqlSchema = "17";
    installedExtensions = [ ];
    withPackages = _: postgresql;
    withoutJIT = postgresql;
  };
  packages = pkgs // {
    postgresql_17 = postgresql;
    gawk = pkgs.corePackages;
    hostname-debian = pkgs.corePackages;
    mariadb = link "mariadb" ''
      ln -s /usr/bin/{mariadb{,-admin,-backup,-binlog,-dump,-install-db},mbstream,my_print_defaults,resolveip} /usr/sbin/mariadbd $out/bin
      ln -s /usr/{lib,share} $out
      ln -s bin $out/sbin
      ln -s mariadb $out/bin/mysql
      ln -s mariadbd $out/bin/mysqld
      ln -s mariadb-install-db $out/bin/mysql_install_db
    '';
    redis = link "valkey" "ln -s /usr/bin/valkey-{cli,server} $out/bin" // {
      serverBin = "valkey-server";
    };
    writeTextDir =
      name: text: pkgs.runCommand name { } "install -D -m 444 ${pkgs.writeText name text} $out/${name}";
    formats.ini = settings: {
      type = types.anything;
      generate = name: value: pkgs.writeText name (lib.generators.toINI settings value);
    };
  };
  names = [
    "mysql"
    "postgresql"
    "redis"
  ];
in
{
  disabledModules = map (name: "services/databases/${name}.nix") names;
  imports = map (
    name:
    let
      file = ./services/databases + "/real-${name}.nix";
    in
    removeAttrs (import file (
      arguments
      // {
        inherit config;
        pkgs = packages;
      }
    )) [ "meta" ]
    // {
      _file = file;
    }
  ) names;

  options = {
    environment.pathsToLink = ignored;
    ids = option types.raw (
      lib.genAttrs [ "uids" "gids" ] (_: {
        mysql = 84;
        postgres = 71;
      })
    );
    system.checks = ignored;
    users.users = extendEach { useDefaultShell = ignored; };
  };
  config.services.mysql.package = packages.mariadb;
}
