{
  inputs.nixpkgs.url = "github:NixOS/nixpkgs/nixos-unstable";
  inputs.hotspare.url = "git+file:///srv/git/hotspare"; # your clone
  inputs.hotspare.inputs.nixpkgs.follows = "nixpkgs";

  outputs =
    { nixpkgs, hotspare, ... }:
    let
      inherit (nixpkgs) lib;
    in
    {
      nixosConfigurations = lib.genAttrs [ "alpha" "beta" "witness" ] (
        name:
        lib.nixosSystem {
          modules = [
            hotspare.nixosModules.default
            ./cluster.nix
            ./hosts/${name}/configuration.nix # a copy of the machine's /etc/nixos
            { networking.hostName = name; }
          ];
        }
      );

      # `nix run .#keys -- alpha beta witness` creates the keys.
      apps = lib.mapAttrs (_: apps: { inherit (apps) keys; }) hotspare.apps;
    };
}
