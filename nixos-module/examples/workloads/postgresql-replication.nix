# PostgreSQL with its own replication. See docs/guides/postgresql-replication.md.
{ config, ... }:
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "postgresql";
  services.hotspare.groups.default = {
    replica = {
      service = "postgresql.service";
      adapter = "postgresql";
      first = "alpha";
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 5432 ];
  services.postgresql = {
    enable = config.services.hotspare.isCandidate;
    authentication = "host all all 192.0.2.0/24 scram-sha-256";
  };
}
