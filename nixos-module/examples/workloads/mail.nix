# A mail server with Postfix and Dovecot. See docs/guides/mail.md.
{ config, lib, ... }:
let
  inherit (config.services.hotspare) isCandidate;
in
{
  imports = [ ./common.nix ];

  services.hotspare.cluster = "mail";
  services.hotspare.groups.default = {
    modules = [
      "dovecot2"
      "postfix"
    ];
    state.dovecot2 = [ "/srv/mail" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
    };
    addresses = [
      {
        address = "192.0.2.100/24";
        interface = "eth1";
      }
    ];
  };

  networking.firewall.allowedTCPPorts = [
    25
    993
  ];
  services.postfix = {
    enable = isCandidate;
    settings.main = {
      myhostname = "mail.example.org";
      virtual_mailbox_domains = "example.org";
      virtual_mailbox_base = "/srv/mail";
      virtual_mailbox_maps = "inline:{ shop@example.org=shop/Maildir/ }";
      virtual_uid_maps = "static:2000";
      virtual_gid_maps = "static:2000";
    };
  };
  # Install the same certificate, key and list of users on both candidates.
  services.dovecot2 = {
    enable = isCandidate;
    settings = {
      dovecot_config_version = "2.4.0";
      dovecot_storage_version = "2.4.0";
      protocols.imap = true;
      mail_driver = "maildir";
      mail_home = "/srv/mail/%{user | username}";
      mail_path = "~/Maildir";
      mail_uid = "vmail";
      mail_gid = "vmail";
      "passdb passwd-file".passwd_file_path = "/run/secrets/mail-users";
      ssl_server_cert_file = "/run/secrets/mail.pem";
      ssl_server_key_file = "/run/secrets/mail.key";
    };
  };
  # A failed node's lock can block a mailbox for two minutes.
  systemd.services.dovecot = lib.mkIf isCandidate {
    preStart = "find /srv/mail -name cur -prune -o -type f -name 'dovecot*lock' -exec rm {} + || true";
  };
  users.users.vmail = {
    isSystemUser = true;
    uid = 2000;
    group = "vmail";
  };
  users.groups.vmail.gid = 2000;
  systemd.tmpfiles.rules = [ "d /srv/mail 0700 vmail vmail" ];
}
