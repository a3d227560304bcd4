# Expected error: File exists
{ config, ... }: {
  systemd.generators.hotspare-generator = "${config.services.hotspare.package}/lib/systemd/system-generators/hotspare-generator";
}
