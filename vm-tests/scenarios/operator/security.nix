# Adds a volume.
{
  defaults.services.hotspare.groups.default.volumes.data = {
    backing = "/var/lib/data.img";
    frontend = "socket";
  };
}
