# The flake outputs of the model.
let
  lib = import ./lib;
  legacyPackages = lib.genAttrs [ "x86_64-linux" "aarch64-linux" ] (
    system: import ./pkgs { inherit lib system; }
  );
in
{
  inherit legacyPackages;
  lib = lib // {
    nixosSystem = import ./nixos {
      inherit lib;
      pkgsFor = config: legacyPackages.${config.nixpkgs.hostPlatform};
    };
  };
}
