# Further services of nixpkgs, in the format of services.nix.
{
  host-infrastructure = {
    modules = [ "mosquitto" ];
    state = [ "mosquitto" ];
    local = [
      "firewalld.service"
      "nftables.service"
      "tailscaled.service"
      "wg-quick-wg0.service"
    ];
    config = {
      networking.nftables.enable = true;
      networking.wg-quick.interfaces.wg0.privateKeyFile = "/run/secrets/wg0";
      services = {
        firewalld.enable = true;
        mosquitto.enable = true;
        tailscale.enable = true;
      };
    };
  };
  audiobookshelf = {
    modules = [ "audiobookshelf" ];
    state = [ "audiobookshelf" ];
    config.services.audiobookshelf.enable = true;
  };
  freshrss = {
    modules = [ "freshrss" ];
    state = [ "freshrss" ];
    config.services.freshrss = {
      enable = true;
      baseUrl = "https://rss.example.org";
      passwordFile = "/run/secrets/freshrss";
    };
  };
  gotosocial = {
    modules = [ "gotosocial" ];
    state = [
      "gotosocial"
      "postgresql"
    ];
    config.services.gotosocial = {
      enable = true;
      setupPostgresqlDB = true;
      settings.host = "social.example.org";
    };
  };
  influxdb2 = {
    modules = [ "influxdb2" ];
    state = [ "influxdb2" ];
    config.services.influxdb2.enable = true;
  };
  mealie = {
    modules = [ "mealie" ];
    state = [
      "private/mealie"
      "postgresql"
    ];
    config.services.mealie = {
      enable = true;
      database.createLocally = true;
    };
  };
  miniflux-beside-replica = {
    modules = [ "miniflux" ];
    local = [ "postgresql.service" ];
    config.services = {
      miniflux = {
        enable = true;
        adminCredentialsFile = "/run/secrets/miniflux";
      };
      hotspare.groups = {
        default.follows = "db";
        db = {
          candidates = [
            "alpha"
            "beta"
          ];
          replica = {
            service = "postgresql.service";
            adapter = "postgresql";
          };
        };
      };
    };
  };
  netbox = {
    modules = [ "netbox" ];
    state = [
      "netbox"
      "postgresql"
      "redis-netbox"
    ];
    config.services.netbox = {
      enable = true;
      secretKeyFile = "/run/secrets/netbox";
      apiTokenPeppersFile = "/run/secrets/peppers";
    };
  };
  ntfy-sh = {
    modules = [ "ntfy-sh" ];
    state = [ "private/ntfy-sh" ];
    config.services.ntfy-sh = {
      enable = true;
      settings.base-url = "https://ntfy.example.org";
    };
  };
  photoprism = {
    modules = [ "photoprism" ];
    state = [
      "private/photoprism"
    ];
    messages = [ ''state."photoprism" = [ "/srv/photos" ];'' ];
    config.services.photoprism = {
      enable = true;
      originalsPath = "/srv/photos";
    };
  };
  radicale = {
    modules = [ "radicale" ];
    state = [ "radicale" ];
    config.services.radicale = {
      enable = true;
      settings.auth.type = "none";
    };
  };
  vikunja = {
    modules = [ "vikunja" ];
    state = [ "private/vikunja" ];
    config.services.vikunja = {
      enable = true;
      frontendScheme = "https";
      frontendHostname = "tasks.example.org";
    };
  };
}
