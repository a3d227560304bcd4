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
          1. In `flake.nix`, set the URL of hotspare, and replace `YY.MM` with the release that `nixos-version` shows.
          2. Copy each machine's `/etc/nixos` to `hosts/NAME`, where NAME is its host name. The names must differ.
          3. In `cluster.nix`, replace `alpha`, `beta` and `witness` with those names. Set their addresses, an unused address for clients, and its interface. Replace nginx with your service.
          4. If this directory is in a Git repository, run `git add .` now and after the next step.
          5. Create the keys with `nix run .#keys -- NAME...`, which logs in to each machine as root. For agenix or sops-nix, see its `--help`.
          6. For each machine, run `nixos-rebuild switch --flake .#NAME --target-host root@NAME`. If one already runs the service, switch it last.
          7. Run `hotspare status` on one of them.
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
