# A service in the style of nixpkgs, with a setup unit, a timer, a home directory and its own database.
{
  config,
  lib,
  pkgs,
  ...
}:
{
  options.services.notes.enable = lib.mkEnableOption "notes";
  options.services.notes.settings = lib.mkOption {
    type = lib.types.attrsOf lib.types.str;
    default = { };
  };

  config = lib.mkIf config.services.notes.enable {
    services.postgresql.enable = true;
    users.users.notes = {
      isSystemUser = true;
      group = "notes";
      home = "/var/lib/notes";
      createHome = true;
    };
    users.groups.notes = { };

    systemd.services.notes-setup = {
      environment = config.services.notes.settings;
      serviceConfig = {
        Type = "oneshot";
        RemainAfterExit = true;
        ExecStart = "${pkgs.coreutils}/bin/true";
      };
    };
    systemd.services.notes = rec {
      wantedBy = [ "multi-user.target" ];
      requires = [
        "notes-setup.service"
        "postgresql.target"
      ];
      after = requires;
      preStart = "echo $HOSTNAME >> /var/lib/notes/hosts; sync /var/lib/notes/hosts";
      script = "exec sleep infinity";
      serviceConfig.User = "notes";
    };
    systemd.services.notes-index = {
      script = "echo $HOSTNAME >> /var/lib/notes-index/hosts";
      serviceConfig = {
        Type = "oneshot";
        DynamicUser = true;
        StateDirectory = "notes-index";
      };
    };
    systemd.timers.notes-index = {
      wantedBy = [ "timers.target" ];
      timerConfig.OnActiveSec = "1h";
    };
  };
}
