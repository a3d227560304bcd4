# The package set. Builders run the host's tools in Nix's sandbox, where /debian is the root file
# system of the test machines and /programs holds the compiled workspace.
{ lib, system }:
let
  runCommand =
    name: attributes: script:
    derivation (
      attributes
      // {
        inherit name system script;
        builder = "/bin/bash";
        args = [
          "-e"
          "-o"
          "pipefail"
          "-O"
          "nullglob"
          "-c"
          ''source "$scriptPath"''
        ];
        passAsFile = [ "script" ] ++ attributes.passAsFile or [ ];
        PATH = "/usr/bin";
      }
    );

  writeFile =
    mode: destination: name: text:
    runCommand name {
      inherit text;
      passAsFile = [ "text" ];
    } ''install -D -m ${mode} "$textPath" "$out${destination}"'';
  shellScript = text: "#!${pkgs.bash}/bin/bash\n${text}\n";

  # Each package offers only the programs of its Debian counterparts.
  linkPrograms = ''
    files() { for package; do cat /dev/null /debian/var/lib/dpkg/info/$package.lis[t]; done; }
    mkdir -p $out/bin
    files $packages | sed -n '\,/s\?bin/[^/]*$,p' | xargs -r ln -sf -t $out/bin
  '';
  fromDebian =
    name: packages: extraCommands:
    runCommand name { inherit packages; } (linkPrograms + extraCommands);

  pkgs =
    lib.genAttrs [
      "bash"
      "coreutils"
      "cryptsetup"
      "curl"
      "diffutils"
      "e2fsprogs"
      "findutils"
      "gawk"
      "iproute2"
      "jq"
      "kmod"
      "nftables"
      "nginx"
      "podman"
      "procps"
      "rsync"
      "strace"
      "tcpdump"
      "clippy"
      "docker"
      "keepalived"
      "mariadb"
      "tgt"
      "valkey"
      "nixfmt-tree"
      "rustfmt"
    ] (name: fromDebian name name "")
    // lib.mapAttrs (name: packages: fromDebian name packages "") {
      gnugrep = "grep";
      gnused = "sed";
      libvirt = "libvirt-clients";
      lvm2 = "lvm2 dmsetup";
      ocf-resource-agents = "resource-agents";
      postgresql = "postgresql-17 postgresql-client-17 postgresql-18 postgresql-client-18";
      util-linux = "util-linux mount bsdutils";
    }
    // {
      inherit lib runCommand;
      # The programs of a default NixOS installation that have no package of their own here.
      corePackages =
        fromDebian "core-packages"
          "dbus-bin diffutils gzip hostname iputils-ping less libc-bin perl-base tar"
          "ln -s /usr/bin/{awk,nc,which} $out/bin; ln -s /usr/bin/bash $out/bin/sh";
      systemd = fromDebian "systemd" "systemd systemd-sysv udev" ''
        mkdir -p $out/example/systemd/system
        for unit in $(files systemd udev dbus dbus-broker dbus-system-bus-common | sed -n '/getty/d; /ldconfig/d; s,^/usr/lib/systemd/system/,,p'); do
          echo "$unit"
        done | tar -c -C /debian/usr/lib/systemd/system --no-recursion -T - | tar -x -C $out/example/systemd/system
        [ ! -e $out/example/systemd/system/dbus-broker.service ] || mv $out/example/systemd/system/dbus{-broker,}.service
      '';

      writeText = writeFile "444" "";
      writeShellScript = name: text: writeFile "555" "" name (shellScript text);
      writeShellScriptBin = name: text: writeFile "555" "/bin/${name}" name (shellScript text);
      mkShell = attributes: runCommand "shell" attributes "touch $out";

      stdenv.hostPlatform = { inherit system; };
      stdenv.buildPlatform.canExecute = platform: platform.system == system;
      callPackage =
        file: arguments:
        import file (builtins.intersectAttrs (builtins.functionArgs (import file)) pkgs // arguments)
        // {
          override = overrides: pkgs.callPackage file (arguments // overrides);
        };
      rustPlatform.buildRustPackage =
        package:
        runCommand "${package.pname}-${package.version}" (
          package.env // { inherit (package) src outputs postInstall; }
        ) (builtins.readFile ./rust-package.sh)
        // {
          inherit (package) meta;
        };
      testers.runNixOSTest = import ./nixos-test.nix pkgs;
    };
in
pkgs
