# PostgreSQL as NixOS has it, on a volume: what an existing service needs is one line in a group.
let
  data =
    { lib, ... }:
    {
      virtualisation.emptyDiskImages = [ 512 ];
      services.postgresql.enable = true;
      services.hotspare.groups.default = {
        services = lib.mkForce [ "postgresql.service" ];
        volumes.data = {
          backing = "/dev/vdb";
          mount.path = "/var/lib/postgresql";
        };
      };
      # One row after the other; the last one that was answered is noted.
      systemd.services.commits = {
        path = [ "/run/current-system/sw" ];
        serviceConfig.User = "postgres";
        script = ''
          n=1000
          while psql -qc "insert into kept values ($((n + 1)))"; do
            n=$((n + 1))
            echo $n > /tmp/acknowledged
          done
        '';
      };
    };
in
{
  nodes.alpha = data;
  nodes.beta = data;
  nodes.witness =
    { lib, ... }:
    {
      services.hotspare.groups.default = {
        services = lib.mkForce [ "postgresql.service" ];
        volumes.data = {
          backing = "/dev/vdb";
          mount.path = "/var/lib/postgresql";
        };
      };
    };
}
