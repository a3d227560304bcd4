# A Docker Compose application. See docs/guides/docker-compose.md.
{ config, pkgs, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "docker-compose";
  services.hotspare.groups.default = {
    services = [ "app.service" ];
    probes = [ { http = "http://127.0.0.1:8080/"; } ];
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 8080 ];
  virtualisation.docker.enable = isCandidate;
  environment.etc."app/compose.yaml".text = builtins.toJSON {
    services.app = {
      image = "localhost/app";
      cgroup_parent = "cluster-default.slice"; # lets the gate kill the container
      network_mode = "host";
      init = true;
    };
  };
  # At shutdown, the containers must outlast the address.
  systemd.packages = [
    (pkgs.runCommand "docker-scope-order" { } ''
      mkdir -p $out/lib/systemd/system/docker-.scope.d
      printf '[Unit]\nBefore=cluster-address-1.service\n' > $out/lib/systemd/system/docker-.scope.d/app.conf
    '')
  ];
  systemd.services.app = {
    wants = [ "docker.service" ];
    after = [ "docker.service" ];
    serviceConfig = {
      Type = "oneshot";
      RemainAfterExit = true;
      WorkingDirectory = "/etc/app";
      ExecStart = "${pkgs.docker}/bin/docker compose up --detach --force-recreate";
      ExecStop = "${pkgs.docker}/bin/docker compose down";
    };
  };
}
