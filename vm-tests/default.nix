# The scenarios as NixOS tests: NAME.py is the very text that the lab runs. `# lab-nixos: yes` in its header makes it a test of NixOS as well, and so
# does NAME.nix beside it, which changes the machines. The others need the lab's own devices, or are about what NixOS does in its own way (packages,
# masked units). What only NixOS can show is in nixos/.
{ pkgs, module }:
let
  inherit (pkgs) lib;
  changes = script: lib.removeSuffix ".py" script + ".nix";
  isTest =
    script:
    builtins.pathExists (changes script)
    || lib.hasInfix "\n# lab-nixos: yes\n" (builtins.readFile script);
  scriptsIn =
    folder:
    lib.filter isTest (
      map (name: "${toString folder}/${name}") (
        lib.filter (lib.hasSuffix ".py") (lib.attrNames (builtins.readDir folder))
      )
    );
  topics = map (topic: ./scenarios + "/${topic}") (lib.attrNames (builtins.readDir ./scenarios));
  # What scenarios import.
  modules = builtins.path {
    name = "scenario-modules";
    path = ./driver;
    filter = path: _: baseNameOf path == "volumes.py";
  };
  driver = ''
    import sys

    sys.path.insert(0, "${modules}")
  ''
  + builtins.readFile ./nixos/driver.py;
  test =
    script:
    let
      name = lib.removeSuffix ".py" (baseNameOf script);
    in
    lib.nameValuePair name (
      pkgs.testers.runNixOSTest {
        imports = [
          ./nixos/cluster.nix
        ]
        ++ lib.optional (builtins.pathExists (changes script)) (changes script);
        name = "hotspare-${name}";
        globalTimeout = 900;
        defaults.imports = [ module ];
        skipTypeCheck = true; # machines are given more methods than the driver's stubs know
        testScript = driver + builtins.readFile script;
      }
    );
in
lib.listToAttrs (map test (lib.concatMap scriptsIn (topics ++ [ ./nixos ])))
