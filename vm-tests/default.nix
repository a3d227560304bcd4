# Turns scenarios into NixOS VM tests. A scenario qualifies if its header has `# lab-nixos: yes`, or if
# a NAME.nix next to it adjusts the cluster of nixos/cluster.nix. The other scenarios need Debian
# packages or devices that only the local driver provides.
{ pkgs, module }:
let
  inherit (pkgs) lib;
  entries = directory: lib.attrNames (builtins.readDir directory);

  helpers = builtins.path {
    name = "scenario-helpers";
    path = ./driver;
    filter = path: _: baseNameOf path == "volumes.py";
  };
  prelude = ''
    import sys

    sys.path.insert(0, "${helpers}")
    ${builtins.readFile ./nixos/driver.py}
  '';

  testsFor =
    directory: name:
    let
      script = builtins.readFile (directory + "/${name}.py");
      adjustments = lib.filter builtins.pathExists [ (directory + "/${name}.nix") ];
    in
    lib.optional (adjustments != [ ] || lib.elem "# lab-nixos: yes" (builtins.split "\n" script)) {
      name = lib.removePrefix "nixos-" name;
      value = pkgs.testers.runNixOSTest {
        imports = [ ./nixos/cluster.nix ] ++ adjustments;
        name = "hotspare-${name}";
        globalTimeout = 900;
        defaults.imports = [ module ];
        # The prelude adds methods to the machines, and scenarios repeat its imports.
        skipTypeCheck = true;
        skipLint = true;
        testScript = prelude + script;
      };
    };

  testsIn =
    directory:
    lib.concatMap (file: testsFor directory (lib.removeSuffix ".py" file)) (
      lib.filter (lib.hasSuffix ".py") (entries directory)
    );
in
lib.listToAttrs (lib.concatMap (topic: testsIn (./scenarios + "/${topic}")) (entries ./scenarios))
