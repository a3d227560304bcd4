# Expected error: needs the append-only file
{
  services.hotspare.groups.db = {
    candidates = [ "alpha" ];
    replica = {
      service = "redis-shop.service";
      adapter = "valkey";
    };
  };
  services.redis.servers.shop.enable = true;
}
