{
  inputs.nixpkgs.url = "github:NixOS/nixpkgs/nixos-YY.MM"; # the release that your machines run
  inputs.hotspare.url = "git+file:///srv/git/hotspare"; # your clone
  inputs.hotspare.inputs.nixpkgs.url = "github:NixOS/nixpkgs/nixos-unstable"; # builds only hotspare

  outputs =
    { nixpkgs, hotspare, ... }:
    let
      inherit (nixpkgs) lib;
    in
    {
      # Each directory in hosts/ is a copy of a machine's /etc/nixos, and has that machine's host name.
      nixosConfigurations = lib.mapAttrs (
        name: _:
        lib.nixosSystem {
          modules = [
            hotspare.nixosModules.default
            ./cluster.nix
            ./hosts/${name}/configuration.nix
            { networking.hostName = lib.mkDefault name; }
          ];
        }
      ) (lib.filterAttrs (_: type: type == "directory") (builtins.readDir ./hosts));

      # `nix run .#keys -- alpha beta witness` creates the keys.
      apps = lib.mapAttrs (_: apps: { inherit (apps) keys; }) hotspare.apps;
    };
}
