# An LVS load balancer. See docs/guides/lvs.md.
{ lib, pkgs, ... }:
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "lvs";
  services.hotspare.groups.default = {
    services = [ "lvs.service" ];
    uplinks =
      map
        (host: {
          tcp = "192.0.2.${host}:80";
          interval = "500ms";
          timeout = "500ms";
          rise = 8;
        })
        [
          "11"
          "12"
          "13"
        ];
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [ 80 ];
  boot.kernelModules = [ "ip_vs" ];
  # NixOS has no ldirectord module. keepalived's checker, without VRRP, maintains the IPVS table instead.
  systemd.services.lvs.serviceConfig.ExecStart =
    "${pkgs.keepalived}/bin/keepalived --dont-fork --check --use-file ${pkgs.writeText "lvs.conf" ''
      virtual_server 192.0.2.100 80 {
        delay_loop 2
        lb_algo rr
        lb_kind DR
        protocol TCP
        ${lib.concatMapStrings
          (backend: "real_server ${backend} 80 {\nTCP_CHECK {\nconnect_timeout 2\n}\n}\n")
          [
            "192.0.2.11"
            "192.0.2.12"
            "192.0.2.13"
          ]
        }
      }
    ''}";
}
