# packaging/nix/package.nix, built by Nix itself: its source, its outputs and what they refer to are real. This machine's shell, tools and Rust stand in
# for those of nixpkgs, and the few lines below for its builder of Rust packages.
{
  path,
  home,
  target,
}:
let
  within =
    folder: name:
    name == toString folder
    || builtins.substring 0 (builtins.stringLength "${toString folder}/") name == "${toString folder}/";
  lib = {
    inherit (builtins) concatMap;
    optionals = condition: some: if condition then some else [ ];
    optionalString = condition: text: if condition then text else "";
    importTOML = file: builtins.fromTOML (builtins.readFile file);
    fileset = {
      unions = files: files;
      toSource =
        { root, fileset }:
        builtins.path {
          path = root;
          name = "source";
          filter = name: _: builtins.any (file: within file name || within name (toString file)) fileset;
        };
    };
    licenses = {
      mit = "MIT";
      asl20 = "Apache-2.0";
    };
    platforms.linux = [ "x86_64-linux" ];
  };

  # What stdenv and the hooks of cargo do, in their order; the tests have run elsewhere.
  script = ''
    set -eu
    substituteInPlace() {
      [ "$2" = --replace-fail ] && grep -qF -- "$3" "$1" || { echo "substituteInPlace: no $3 in $1" >&2; exit 1; }
      sed -i "s#$3#$4#g" "$1"
    }
    cp -r "$src" source
    chmod -R u+w source
    cd source
    cargo build --quiet --offline --locked --release $cargoBuildFlags
    mkdir -p $out/bin
    find "$CARGO_TARGET_DIR/release" -maxdepth 1 -type f -executable -exec cp -t $out/bin {} +
    eval "$postInstall"
    mkdir -p $man/share $doc/share
    mv $out/share/man $man/share/
    mv $out/share/doc $doc/share/
  '';
in
import ../../packaging/nix/package.nix {
  inherit lib;
  rustPlatform.buildRustPackage =
    package:
    derivation (
      package.env
      // {
        name = "${package.pname}-${package.version}";
        system = builtins.currentSystem;
        builder = "/bin/bash";
        args = [
          "-c"
          script
        ];
        inherit (package)
          src
          outputs
          postInstall
          cargoBuildFlags
          ;
        PATH = path;
        HOME = home;
        CARGO_TARGET_DIR = target;
      }
    );
}
