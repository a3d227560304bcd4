# Models lib.nixosSystem. Setting an option that the model does not declare is an error: read its
# implementation in nixpkgs, then add it.
{ lib, pkgsFor }:
{
  modules,
  specialArgs ? { },
}:
let
  evaluate =
    extraModules:
    lib.evalModules {
      specialArgs = specialArgs // {
        modulesPath = toString ./.;
        utils.escapeSystemdPath =
          path: lib.replaceStrings [ "/" "-" ] [ "-" "\\x2d" ] (lib.removePrefix "/" path);
        option = type: default: lib.mkOption { inherit type default; };
        evaluateSpecialisation =
          module:
          evaluate [
            module
            { specialisation = lib.mkForce { }; }
          ];
      };
      modules =
        modules
        ++ extraModules
        ++ [
          ./tasks/networking.nix
          ./system.nix
          ./system/systemd.nix
          ./users.nix
          ./services/daemons.nix
          ./services/databases/mysql.nix
          ./services/databases/postgresql.nix
          ./services/databases/redis.nix
          ./services/oci-containers.nix
          ./services/others.nix
          ./services/restic.nix
          ./services/web-servers/nginx.nix
          ({ config, ... }: { _module.args.pkgs = pkgsFor config; })
        ];
    };
in
evaluate [ ]
