# Runs services.postgresql on a volume.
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
      # Commits rows in sequence and records the last acknowledged one.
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
