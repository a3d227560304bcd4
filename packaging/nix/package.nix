# The hotspare package. The `arbiter` output contains only what a witness needs, and `lab` has
# the clients of the VM tests.
{
  lib,
  rustPlatform,
  # The commit that `--version` reports.
  commit ? "",
}:
let
  labTools = map (name: "lab-${name}") [
    "client"
    "history"
    "register"
    "volume"
  ];
in
rustPlatform.buildRustPackage {
  pname = "hotspare";
  version = (lib.importTOML ../../Cargo.toml).workspace.package.version;

  src = lib.fileset.toSource {
    root = ../..;
    fileset = lib.fileset.unions [
      ../../CHANGELOG.md
      ../../Cargo.toml
      ../../Cargo.lock
      ../../SECURITY.md
      ../../bins
      ../../crates
      ../../docs
      ../../kdl-examples
      ../../nixos-module/daemons.nix
      ../../vm-tests/tools
      ../../tests
      ../../integrations
      ../../packaging
      ../../units
      ../../xtask
    ];
  };
  cargoLock.lockFile = ../../Cargo.lock;
  cargoBuildFlags = [
    "--package"
    "hotspare"
    "--bins"
    "--package"
    "hotspare-lab"
  ]
  ++ map (name: "--example=${name}") labTools;

  outputs = [
    "out"
    "arbiter"
    "man"
    "doc"
    "lab"
  ];
  env.HOTSPARE_COMMIT = commit;
  # Generated units refer to programs in this directory.
  env.HOTSPARE_BINDIR = "${placeholder "out"}/bin";
  # As in .cargo/config.toml, so that every build tries the same cases.
  env.PROPTEST_RNG_SEED = "1";

  # These crates' tests need no D-Bus, root or network. The flake's VM tests cover the rest.
  cargoTestFlags =
    lib.concatMap
      (name: [
        "-p"
        name
      ])
      (
        map (name: "hotspare-${name}") [
          "core"
          "config"
          "volume"
          "wire"
        ]
      );

  postInstall = ''
    mv $out/bin built
    FROM=built PREFIX=$out DESTDIR= sh packaging/install.sh
    install -D -m 755 -t $lab/bin target/*/release/examples/{${lib.concatStringsSep "," labTools}}
    install -D -m 755 -t $arbiter/bin built/hotspare built/hotspare-arbiter built/hotspare-health
    install -D -m 644 -t $arbiter/lib/systemd/system units/system/hotspare-{arbiter,health,keep,migrate,quorum-warning}.service units/system/hotspare.slice
    substituteInPlace $arbiter/lib/systemd/system/hotspare-{arbiter,health,keep,migrate,quorum-warning}.service --replace-fail @BINDIR@ $arbiter/bin
  '';

  meta = {
    description = "Minimal high-availability cluster toolkit for systemd: leases, roles as targets, addresses, replicated volumes";
    license = [
      lib.licenses.mit
      lib.licenses.asl20
    ];
    platforms = lib.platforms.linux;
    mainProgram = "hotspare";
  };
}
