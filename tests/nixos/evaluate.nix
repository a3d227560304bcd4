# The expressions that ./check evaluates. `source` is the store path of the package's source.
nixpkgs: source:
let
  inherit (import nixpkgs) lib legacyPackages;
  pkgs = legacyPackages.${builtins.currentSystem};
  # Copying the source again would take longer than evaluating a system.
  package = pkgs.callPackage ../../packaging/nix/package.nix {
    rustPlatform.buildRustPackage =
      arguments: pkgs.rustPlatform.buildRustPackage (arguments // { src = builtins.storePath source; });
  };
  evaluate =
    host: modules:
    lib.nixosSystem {
      modules = modules ++ [
        ../../nixos-module
        {
          networking.hostName = host;
          nixpkgs.hostPlatform = builtins.currentSystem;
          services.hotspare = { inherit package; };
        }
      ];
    };
  withVolumeExample =
    module:
    (evaluate "alpha" [
      ../../nixos-module/examples/volume.nix
      module
    ]).config;
in
{
  inherit withVolumeExample;
  example =
    file:
    lib.mapAttrs (
      host: _:
      let
        inherit (evaluate host [ file ]) config;
      in
      {
        inherit (config) warnings;
        inherit (config.services.hotspare) configText;
        inherit (config.system.build.toplevel) drvPath;
      }
    ) (evaluate "alpha" [ file ]).config.services.hotspare.nodes;

  configTextOf =
    file:
    (evaluate "alpha" [
      ../../nixos-module/examples/workloads/common.nix
      { services.hotspare = builtins.fromJSON (builtins.readFile file); }
    ]).config.services.hotspare.configText;
  system = module: (withVolumeExample module).system.build.toplevel.drvPath;
  unitTests =
    import ./module.nix {
      inherit lib;
      configWith = withVolumeExample;
    }
    // import ./analysis.nix { inherit evaluate lib; }
    // import ./versions.nix { inherit evaluate lib; }
    // import ./host.nix { inherit evaluate lib; }
    // import ./per-host.nix { inherit evaluate lib; }
    // import ./placement.nix { inherit evaluate lib; };
  options = lib.filter (option: !(option.internal or false)) (
    lib.optionAttrSetToDocList (evaluate "alpha" [ ]).options.services.hotspare
  );
}
