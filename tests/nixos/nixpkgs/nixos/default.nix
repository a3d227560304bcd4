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
          ./networking.nix
          ./system.nix
          ./systemd.nix
          ./users.nix
          ./services/nginx.nix
          ./services/oci-containers.nix
          ./services/others.nix
          ./services/postgresql.nix
          ({ config, ... }: { _module.args.pkgs = pkgsFor config; })
        ];
    };
in
evaluate [ ]
