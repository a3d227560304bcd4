# Expected error: would write to hotspare's MariaDB standby
{
  services.hotspare.groups.db = {
    candidates = [ "alpha" ];
    replica = {
      service = "mysql.service";
      adapter = "mariadb";
    };
  };
  services.mysql.ensureDatabases = [ "shop" ];
}
