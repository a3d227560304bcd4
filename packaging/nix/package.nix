# The hotspare package. The `arbiter` output contains only what a witness needs.
{
  lib,
  rustPlatform,
  # Whether to include the test tools for the scenarios in vm-tests/.
  withLab ? false,
  # The commit that `--version` reports.
  commit ? "",
}:
rustPlatform.buildRustPackage {
  pname = "hotspare";
  version = (lib.importTOML ../../Cargo.toml).workspace.package.version;

  src = lib.fileset.toSource {
    root = ../..;
    fileset = lib.fileset.unions [
      ../../Cargo.toml
      ../../Cargo.lock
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
  ]
  ++ lib.optionals withLab [
    "--package"
    "hotspare-lab"
    "--examples"
  ];

  outputs = [
    "out"
    "arbiter"
    "man"
    "doc"
  ];
  env.HOTSPARE_COMMIT = commit;
  # Generated units refer to programs in this directory.
  env.HOTSPARE_BINDIR = "${placeholder "out"}/bin";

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
    ${lib.optionalString withLab "for name in blocks client history register volume; do install -m 755 target/*/release/examples/lab-$name $out/bin; done"}
    install -D -m 755 -t $arbiter/bin built/hotspare built/hotspare-arbiter built/hotspare-health
    install -D -m 644 -t $arbiter/lib/systemd/system units/system/hotspare-{arbiter,health,quorum-warning}.service units/system/hotspare.slice
    substituteInPlace $arbiter/lib/systemd/system/hotspare-{arbiter,health,quorum-warning}.service --replace-fail @BINDIR@ $arbiter/bin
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
