# A libvirt guest. See docs/guides/libvirt.md.
{ config, pkgs, ... }:
let
  inherit (config.services.hotspare) isCandidate;
  virsh = "${pkgs.libvirt}/bin/virsh";
  # The partition lets the gate kill the guest.
  domain = pkgs.writeText "guest.xml" ''
    <domain type="kvm">
      <name>guest</name>
      <uuid>6f1c0c5e-3b0a-4d52-9a57-0d6b1f7c2e41</uuid>
      <resource><partition>/cluster/default</partition></resource>
      <memory unit="GiB">1</memory>
      <os><type arch="x86_64" machine="pc">hvm</type></os>
      <features><acpi/></features>
      <devices>
        <disk type="file">
          <driver name="qemu" type="raw" cache="none"/>
          <source file="/var/lib/libvirt/images/guest.img"/>
          <target dev="vda" bus="virtio"/>
        </disk>
        <interface type="bridge">
          <source bridge="br0"/>
          <mac address="52:54:00:12:34:56"/>
          <model type="virtio"/>
        </interface>
      </devices>
    </domain>
  '';
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "libvirt";
  services.hotspare.groups.default = {
    services = [ "guest.service" ];
    exclude = [
      "libvirtd.service"
      "libvirtd-config.service"
      "libvirt-guests.service"
      "virtchd.service"
      "virtlockd.service"
      "virtlogd.service"
    ];
    probes = [
      {
        exec = [
          "/run/current-system/sw/bin/ping"
          "-c1"
          "192.0.2.100"
        ];
        interval = "1s";
        user = "root";
      }
    ];
    uplinks = [
      {
        ping = "192.0.2.4";
        interval = "1s";
      }
    ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
      mount.path = "/var/lib/libvirt/images";
    };
  };

  virtualisation.libvirtd.enable = isCandidate;
  systemd.services.guest = {
    wants = [
      "libvirtd.service"
      "virt-guest-shutdown.target"
    ];
    after = [
      "libvirtd.service"
      "virt-guest-shutdown.target"
      "libvirt-guests.service"
    ];
    serviceConfig = {
      Type = "oneshot";
      RemainAfterExit = true;
      ExecStart = "${virsh} create ${domain}";
      ExecStop = [
        "-${pkgs.coreutils}/bin/timeout 60 /bin/sh -c 'while ${virsh} shutdown guest; do sleep 1; done'"
        "-${virsh} destroy guest"
      ];
    };
  };
}
