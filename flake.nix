{
  description = "A minimal high-availability toolkit for NixOS and other systemd distributions";

  inputs.nixpkgs.url = "github:NixOS/nixpkgs/nixos-unstable";

  outputs =
    { self, nixpkgs }:
    let
      inherit (nixpkgs) lib;
      commit = self.shortRev or self.dirtyShortRev or "";
      systems = [
        "x86_64-linux"
        "aarch64-linux"
      ];
      forAllSystems = make: lib.genAttrs systems (system: make nixpkgs.legacyPackages.${system});
      packagesFor = pkgs: self.packages.${pkgs.stdenv.hostPlatform.system};
      tests =
        pkgs:
        import ./vm-tests {
          inherit pkgs;
          module = self.nixosModules.hotspare;
        };
    in
    {
      packages = forAllSystems (pkgs: rec {
        hotspare = pkgs.callPackage ./packaging/nix/package.nix { inherit commit; };
        default = hotspare;
      });

      overlays.default = final: _: {
        hotspare = final.callPackage ./packaging/nix/package.nix { inherit commit; };
      };

      nixosModules = rec {
        hotspare =
          { lib, pkgs, ... }:
          {
            imports = [ ./nixos-module ];
            services.hotspare.package = lib.mkDefault (packagesFor pkgs).hotspare;
          };
        default = hotspare;
      };

      # The package and the VM tests. Run one with `nix build .#checks.x86_64-linux.power-cut`.
      checks = forAllSystems (pkgs: { package = (packagesFor pkgs).hotspare; } // tests pkgs);

      # `nix run .#demo` opens the test driver. `start_all()` boots alpha, beta, witness and client.
      apps = forAllSystems (pkgs: rec {
        demo = {
          type = "app";
          program = "${(tests pkgs).cold-start.driverInteractive}/bin/nixos-test-driver";
          meta.description = "Interactive demo cluster of virtual machines";
        };
        default = demo;
      });

      devShells = forAllSystems (pkgs: {
        default = pkgs.mkShell {
          inputsFrom = [ (packagesFor pkgs).hotspare ];
          packages = [
            pkgs.clippy
            pkgs.rustfmt
          ];
        };
      });

      formatter = forAllSystems (pkgs: pkgs.nixfmt-tree);
    };
}
