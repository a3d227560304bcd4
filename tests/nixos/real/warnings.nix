# Configurations that must cause a warning, in the format of services.nix.
pkgs: {
  undecided = {
    modules = [
      "samba"
      "syncthing"
    ];
    state = [
      "samba"
      "syncthing"
    ];
    local = [
      "cron.service"
      "restic-backups-dump.service"
      "restic-backups-dump.timer"
      "restic-backups-glob.service"
      "restic-backups-glob.timer"
    ];
    messages = [
      "/home/alice, /pool/docs"
      ''users.users."alice".uid''
      "in no group: cron.service, restic-backups-dump.service"
    ];
    config.users.users.alice.isNormalUser = true;
    config.services = {
      samba = {
        enable = true;
        settings.homes.writable = true;
      };
      syncthing = {
        enable = true;
        settings.folders."/pool/docs".id = "docs";
      };
      cron.systemCronJobs = [ "0 3 * * * root rsync -a /var/lib/samba backup:" ];
      restic.backups =
        builtins.mapAttrs
          (
            _: job:
            job
            // {
              repository = "sftp:backup:";
              passwordFile = "/run/secrets/restic";
            }
          )
          {
            glob.paths = [ "/var/lib/sync*" ];
            dump = {
              paths = [ "/tmp/dump" ];
              backupPrepareCommand = "dump";
            };
          };
    };
  };
  host-backups = {
    group = {
      modules = [ "mosquitto" ];
      volumes.data.size = "1GiB";
    };
    state = [ "mosquitto" ];
    local = [
      "borgbackup-job-all.service"
      "borgbackup-job-all.timer"
      "borgmatic.service"
      "borgmatic.timer"
      "duplicity.service"
      "duplicity.timer"
    ];
    messages = map (option: ''services.${option} = [ "/var/lib/hotspare-replicate/data.img" ];'') [
      ''borgbackup.jobs."all".exclude''
      "borgmatic.settings.exclude_patterns"
      "duplicity.exclude"
    ];
    config.services = {
      mosquitto.enable = true;
      borgbackup.jobs.all = {
        paths = "/var/lib";
        repo = "backup@192.0.2.60:.";
        encryption.mode = "none";
      };
      borgmatic = {
        enable = true;
        settings = {
          source_directories = [ "/var" ];
          repositories = [
            {
              path = "/mnt/backup";
              label = "disk";
            }
          ];
        };
      };
      duplicity = {
        enable = true;
        targetUrl = "sftp://192.0.2.60/backup";
      };
    };
  };
  bystanders = {
    modules = [ "mosquitto" ];
    state = [ "mosquitto" ];
    local = [
      "acme-order-renew-www.example.org.service"
      "acme-renew-www.example.org.timer"
      "acme-setup.service"
      "acme-www.example.org.service"
      "litestream.service"
      "nginx-config-reload.service"
      "nginx.service"
    ];
    messages = [
      ''modules = [ "litestream" "nginx" "security.acme" ];''
    ];
    config.services = {
      mosquitto.enable = true;
      litestream = {
        enable = true;
        settings.dbs = [ { path = "/var/lib/mosquitto/users.db"; } ];
      };
      nginx = {
        enable = true;
        virtualHosts."www.example.org" = {
          enableACME = true;
          forceSSL = true;
        };
      };
    };
    config.security.acme = {
      acceptTerms = true;
      defaults.email = "admin@example.org";
    };
  };
  dumps = {
    modules = [ "mysql" ];
    state = [ "mysql" ];
    local = [
      "hedgedoc.service"
      "restic-backups-root.service"
      "restic-backups-root.timer"
    ];
    messages = [
      "in no group: hedgedoc.service."
      ''services.restic.backups."root".paths = [ "/var/lib/mysql" ];''
      "system.activationScripts refers to"
    ];
    config.system.activationScripts.seed = "touch /var/lib/mysql/seed";
    config.services = {
      mysql = {
        enable = true;
        package = pkgs.mariadb;
      };
      mysqlBackup = {
        enable = true;
        databases = [ "shop" ];
      };
      hedgedoc = {
        enable = true;
        settings.db.socketPath = "/run/mysqld/mysqld.sock";
      };
      restic.backups =
        builtins.mapAttrs
          (
            _: job:
            job
            // {
              repository = "sftp:backup:";
              passwordFile = "/run/secrets/restic";
            }
          )
          {
            dump.paths = [ "/var/backup/mysql" ];
            root = {
              paths = [ "/" ];
              extraBackupArgs = [ "--one-file-system" ];
            };
          };
    };
  };
  accounts = {
    group = {
      modules = [
        "dovecot2"
        "samba"
      ];
      state.samba = [ "/srv/media" ];
      volumes.data.backing = "/dev/vdb";
    };
    state = [
      "dovecot"
      "samba"
      "/srv/media"
    ];
    messages = [
      "refer to /home/alice, /srv/Family Photos, which"
      "cannot contain spaces"
      ''accounts = [ "media" "share" ];''
    ];
    config.users = {
      users.alice = {
        isNormalUser = true;
        uid = 1000;
      };
      users.share = {
        isSystemUser = true;
        group = "users";
      };
      groups.media.members = [ "share" ];
    };
    config.services = {
      samba = {
        enable = true;
        settings.photos = {
          path = "/srv/Family Photos";
          "force user" = "share";
        };
      };
      dovecot2 = {
        enable = true;
        settings = {
          dovecot_config_version = pkgs.dovecot.version;
          dovecot_storage_version = pkgs.dovecot.version;
          mail_driver = "maildir";
          mail_path = "~/Maildir";
        };
      };
    };
  };
  upstreams = {
    modules = [ "nginx" ];
    local = [
      "mosquitto.service"
      "uptime-kuma.service"
    ];
    messages = [ "in no group: mosquitto.service, uptime-kuma.service" ];
    config.services = {
      mosquitto.enable = true;
      uptime-kuma.enable = true;
      nginx = {
        enable = true;
        upstreams.kuma.servers."127.0.0.1:3001" = { };
      };
    };
  };
  instances = {
    modules = [
      "wordpress.sites.blog"
      "containers.box"
    ];
    state = [
      "mysql"
      "nixos-containers/box"
      "wordpress/blog"
    ];
    messages = [ "/srv/box" ];
    config.services.wordpress.sites.blog = { };
    config.containers.box = {
      path = "/nix/var/nix/profiles/box";
      extraFlags = [ "--bind=/srv/box:/data" ];
    };
  };
  surroundings = {
    modules = [
      "dokuwiki"
      "mysql"
    ];
    state = [
      "dokuwiki"
      "mysql"
    ];
    local = [ "cloudflared-tunnel-wiki.service" ];
    messages = [
      "mounted on /var/lib/dokuwiki/media, so"
      "refer to /pool/attic, which"
      "write to /var/log/mysql/bin, which"
      "in no group: cloudflared-tunnel-wiki.service."
    ];
    config.systemd = {
      mounts = [
        {
          what = "/dev/vdc";
          where = "/var/lib/dokuwiki/media";
        }
      ];
      tmpfiles.settings.wiki."/var/lib/dokuwiki/attic"."L+".argument = "/pool/attic";
    };
    config.services = {
      dokuwiki.sites.wiki = { };
      mysql = {
        enable = true;
        package = pkgs.mariadb;
        settings.mysqld.log_bin = "/var/log/mysql/bin";
      };
      cloudflared = {
        enable = true;
        tunnels.wiki = {
          credentialsFile = "/run/secrets/tunnel";
          default = "http://localhost:80";
        };
      };
    };
  };
  neighbours = {
    modules = [ "nginx" ];
    local = [
      "caddy.service"
      "docker.service"
      "docker.socket"
      "docker-prune.service"
      "phpfpm-dokuwiki-wiki.service"
      "packaged.service"
    ];
    messages = [
      "in no group: caddy.service, docker-prune.service, docker.service, packaged.service, phpfpm-dokuwiki-wiki.service."
      "/pool/www"
      "/var/lib/dokuwiki"
    ];
    config.virtualisation.docker.enable = true;
    config.systemd.units."packaged.service".wantedBy = [ "multi-user.target" ];
    config.services = {
      dokuwiki.sites.wiki = { };
      nginx.virtualHosts.files.locations."/files".extraConfig = "alias /pool/www;";
      caddy = {
        enable = true;
        virtualHosts."www.example.org".extraConfig = "respond ok";
      };
    };
  };
  modular = {
    modules = [ "shop" ];
    state = [ "shop" ];
    local = [ "wiki.service" ];
    messages = [
      "refer to /pool/orders, which"
      "in no group: wiki.service."
    ];
    config.users = {
      users.shop = {
        isSystemUser = true;
        group = "shop";
      };
      groups.shop = { };
    };
    config.system.services = {
      shop = {
        process.argv = [
          "/bin/shop"
          "/pool/orders"
        ];
        systemd.service.serviceConfig.StateDirectory = "shop";
        systemd.service.serviceConfig.User = "shop";
      };
      wiki.process.argv = [ "/bin/wiki" ];
    };
  };
  per-host = {
    modules = [
      "matrix-synapse"
      "munin-cron"
      "nginx"
    ];
    state = [
      "matrix-synapse"
      "munin"
      "/var/www/munin"
    ];
    messages = [
      "stopped on a standby: munin-node.service."
      "between nodes: services.matrix-synapse.settings.server_name, services.nginx.virtualHosts."
    ];
    config.services = {
      matrix-synapse = {
        enable = true;
        settings.database.name = "sqlite3";
      };
      munin-cron.enable = true;
      munin-node.enable = true;
      nginx = {
        enable = true;
        virtualHosts."alpha.example.org" = { };
      };
    };
  };
  openldap = {
    modules = [ "openldap" ];
    state = [ "openldap" ];
    messages = [ "write to /etc/openldap/slapd.d" ];
    config.services.openldap = {
      enable = true;
      mutableConfig = true;
    };
  };
  machine = {
    modules = [
      "mosquitto"
      "systemd-nspawn@shop.service"
    ];
    state = [ "mosquitto" ];
    messages = [
      "refer to /srv/base, /srv/shop, /srv/upper, /var/lib/machines/shop, which"
      "/export/mqtt would be mounted from its state"
    ];
    config = {
      services.mosquitto.enable = true;
      fileSystems."/export/mqtt" = {
        device = "/var/lib/mosquitto";
        fsType = "none";
        options = [ "bind" ];
      };
      systemd.nspawn.shop.filesConfig = {
        Bind = "/srv/shop:/data";
        Overlay = "/srv/base:/srv/upper:/app";
      };
      systemd.services."systemd-nspawn@shop" = {
        wantedBy = [ "machines.target" ];
        overrideStrategy = "asDropin";
      };
    };
  };
}
