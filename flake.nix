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
      tests = pkgs: self.legacyPackages.${pkgs.stdenv.hostPlatform.system}.tests;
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

      # All VM tests. Run one with `nix build .#tests.switchover`.
      legacyPackages = forAllSystems (pkgs: rec {
        tests = import ./vm-tests {
          inherit pkgs;
          module = self.nixosModules.hotspare;
        };
        # Nix looks here first, so `nix build .#checks.SYSTEM.NAME` finds every test.
        checks.${pkgs.stdenv.hostPlatform.system} = tests;
      });

      # `nix flake check` keeps every check in memory, and each VM test needs more than 1 GB.
      checks = forAllSystems (pkgs: {
        package = (packagesFor pkgs).hotspare;
        inherit (tests pkgs) cold-start power-cut volume;
      });

      templates.default = {
        path = "${self}/templates/default";
        description = "A cluster of two nodes and a witness";
        welcomeText = ''
          1. Set the URL of hotspare in `flake.nix`, and the addresses in `cluster.nix`.
          2. Copy each machine's `/etc/nixos` to `hosts/NAME`.
          3. Create the keys with `nix run .#keys -- alpha beta witness`. For agenix or sops-nix, see its `--help`.
          4. Deploy to all three machines, and run `hotspare status` on one of them.
        '';
      };

      apps = forAllSystems (pkgs: rec {
        keys = {
          type = "app";
          program = "${pkgs.writeShellScript "hotspare-keys" ''
            HOTSPARE_PACKAGE=${(packagesFor pkgs).hotspare.arbiter}
            ${builtins.readFile ./packaging/nix/keys.sh}
          ''}";
          meta.description = "Create the keys of a cluster's nodes";
        };
        # `nix run .#demo` opens the test driver. `start_all()` boots alpha, beta, witness and client.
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
