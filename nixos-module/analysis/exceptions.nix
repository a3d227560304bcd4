# What the analysis has to know about particular modules of nixpkgs.
{
  config,
  inventory,
  lib,
  options,
}:
let
  inherit (import ../util.nix lib)
    concatAttrs
    invert
    matches
    splitOn
    words
    ;
  inherit (config) services;
  inherit (inventory) isDefinedIn;

  serviceKeys =
    prefix: f: lib.mapAttrs' (name: value: lib.nameValuePair "${prefix}${name}.service" (f value));
  undefined.definitionsWithLocations = [ ];
  users =
    option:
    map (it: toString it.file) (
      lib.filter (it: it.value != [ ] && it.value != { }) option.definitionsWithLocations
    );
  instances =
    prefix: option: serviceKeys prefix (map (it: it.file)) (inventory.definitionsByName option);

  inherit (config.virtualisation.oci-containers) backend containers;
  # Returns all mounts of a container in the form SOURCE:TARGET:OPTIONS.
  volumesOf =
    container:
    let
      flags = words (
        lib.replaceStrings
          [ " -v " " -v=" " -v" " --volume " " --mount " ]
          [ " --volume=" " --volume=" " --volume=" " --volume=" " --mount=" ]
          " ${toString container.extraOptions}"
      );
      after = prefix: values: map (lib.removePrefix prefix) (lib.filter (lib.hasPrefix prefix) values);
      fromFields =
        fields:
        map (
          source:
          "${source}:${lib.optionalString (lib.any (matches "(ro|readonly)(=true|=1)?") fields) ":ro"}"
        ) (after "source=" fields ++ after "src=" fields);
    in
    container.volumes
    ++ after "--volume=" flags
    ++ lib.concatMap (mount: fromFields (splitOn "," mount)) (after "--mount=" flags);
  writableVolumes = volumesWhere (volume: !matches ".*[:,]ro(,.*)?" volume);
  volumesWhere =
    test:
    lib.mapAttrs' (
      name: container:
      lib.nameValuePair "${container.serviceName or "${backend}-${name}"}.service" (
        map (volume: lib.head (splitOn ":" volume)) (
          lib.filter (volume: matches ".+:.*" volume && test volume) (volumesOf container)
        )
      )
    ) containers;
  hostPathOf = mount: if mount.hostPath == null then mount.mountPoint else mount.hostPath;
  machines = map (name: "${lib.removeSuffix ".service" name}.service") (
    lib.filter (lib.hasPrefix "systemd-nspawn@") (
      inventory.workloads
      ++ concatAttrs (_: group: group.services ++ group.modules) services.hotspare.groups
    )
  );

  # The pattern for these modules of a directory, each of which is a file or a directory.
  modulesIn =
    directory: names: "${directory}/(${lib.concatStringsSep "|" (words names)})([.]nix|/.*)?";
  vpnModules = modulesIn "services/networking" ''
    cjdns cloudflare-warp easytier ivpn libreswan mullvad-vpn mycelium nebula netbird netclient openconnect openvpn
    rosenpass strongswan strongswan-swanctl tailscale tinc twingate wg-quick wgautomesh wireguard wireguard-networkd
    yggdrasil zerotierone'';
  baseModules = [
    "(config|hardware|misc|programs|security|system|tasks|testing)/.*"
    "services/(desktops|display-managers|hardware|system|ttys|x11)/.*"
    "virtualisation/(.*-(agent|guest).*|(openvswitch|waagent)[.]nix)"
    vpnModules
    (modulesIn "services/backup" "btrbk sanoid snapraid syncoid zfs-replication znapzend zrepl")
    (modulesIn "services/logging" "journalbeat journalwatch logcheck logrotate rsyslogd syslog-ng syslogd ulogd")
    (modulesIn "services/misc" "fstrim nix-gc nix-optimise snapper sssd")
    (modulesIn "services/monitoring" ".*-agent alloy apcupsd cadvisor cockpit collectd fluent-bit glances netdata smartd snmpd sysstat telegraf tuptime ups vnstat watchdogd")
    (modulesIn "services/networking" ''
      avahi-daemon connman dhcpcd ferm fireqos firewall.* ifstate iscsi/(root-)?initiator iwd lldpd modemmanager mstpd multipath
      networkd-dispatcher networkmanager nftables ntp rdnssd rpcbind shorewall6? ssh/sshd wpa_supplicant'')
    (modulesIn "services/security" "crowdsec.* fail2ban haveged jitterentropy-rngd opensnitch reaction sshguard usbguard")
  ];
in
rec {
  inherit vpnModules;
  # Units that a machine needs in any role. They join a group only if it names them.
  isInfrastructure =
    name:
    lib.elem name inventory.bootTargets
    || matches "(systemd-|dbus|sshd|dhcpcd|firewall|nftables|sops-|agenix).*|(network-.*|nss-.*|time-.*)[.]target" name
    || inventory.isService name && isDefinedIn "system/.*" name
    || isDefinedIn "(config|tasks|hardware|programs|security|services/(system|hardware|ttys|x11|desktops|display-managers))/.*|services/logging/logrotate.*|virtualisation/(docker|podman|libvirtd|containerd|incus).*" name;
  # The base system, which no warning mentions. Managers of guests are not part of it, because their guests are unknown.
  isHostLocal =
    name:
    if isAcme name then
      sharedAcmeUnits == [ ]
    else if matches "systemd-(nspawn|vmspawn)@.*" name then
      false
    else if isDefinedIn "virtualisation/${backend}([.]nix|/.*)?" name then
      containers != { }
    else
      matches "(sops-install-secrets|agenix-install-secrets|prometheus-(node|smartctl|systemd|zfs)-exporter).*" name
      # impermanence has such a unit for each file.
      || lib.hasPrefix "persist-" name && inventory.related [ "wantedBy" ] name == [ "local-fs.target" ]
      || lib.hasPrefix "systemd-" name && !inventory.hasCommand name
      ||
        isDefinedIn (lib.concatStringsSep "|" baseModules) name
        && !isDefinedIn "security/agnos.*|services/(system/kerberos|hardware/(scanservjs|vdr)).*" name;
  # These work for the whole host, so a failover is never proposed. Their guests and jobs may need one.
  servesHost =
    name:
    matches "(scrutiny-collector|clamav-freshclam)[.].*" name
    || isDefinedIn "virtualisation/(docker|podman|libvirtd|containerd|incus)([.]nix|/.*)?|services/scheduling/(atd|f?cron)[.]nix|services/networking/dnscrypt-proxy.*" name;
  # A dependency from these directories may be a VPN, a resolver or an agent that the standby needs too.
  mayServeHost = isDefinedIn "services/(networking|network-filesystems|security|monitoring|logging|cluster|admin)/.*";
  # What modules call the part that runs on every host, beside their server.
  agentRoles = "agent|client|fd|node|unix";
  hasAgentName = matches ".*-(${agentRoles})d?[-.].*|slurmd[.]service";
  # The settings that tell clients where a service is.
  isPublicName = matches ".*(url|domain|origin|fqdn|issuer|realm|server_?name|virtualhost)|hostname";
  # These name an agent, or only record where an archive or a message came from.
  mayNameHost = matches ".*[.-](${agentRoles})[.].*|.*[.](archiveBaseName|mailFrom)";
  isDatabase = isDefinedIn "services/(databases|search|amqp)/.*";
  isContainer = name: writableVolumes ? ${name} || lib.hasPrefix "container@" name;
  isBackup = isDefinedIn "services/backup/.*";
  # The directories that a database replicates itself.
  replicatedBy =
    name:
    if matches "(postgresql|mysql)[.]service" name && services.${inventory.stemOf name}.enable then
      [ (toString services.${inventory.stemOf name}.dataDir) ]
    else
      map (directory: "/var/lib/${directory}") (inventory.rawSetting "StateDirectory" name);
  # The settings that place a log which a database needs for crash recovery.
  isTransactionLog = matches "innodb.(log.group.home.dir|undo.directory)|aria.log.dir.path|log.bin";
  # Managers whose guests run in another control group, where the gate does not kill them.
  guestGroups = {
    "docker.service" = "system.slice";
    "incus.service" = "lxc.payload";
    "k3s.service" = "kubepods.slice";
    "kubelet.service" = "kubepods.slice";
    "libvirtd.service" = "machine.slice";
  };
  # These take effect during activation, whether or not a volume is mounted. agenix uses an activation script.
  activationOptions = lib.filterAttrs (_: option: option != null) {
    "system.activationScripts" = options.system.activationScripts or null;
    "sops.secrets" = options.sops.secrets or null;
    "sops.templates" = options.sops.templates or null;
  };

  # The shared servers that a file configures, often without a dependency between the units.
  serversOf = invert (
    instances "redis-" (options.services.redis.servers or undefined)
    // instances "phpfpm-" (options.services.phpfpm.pools or undefined)
    // lib.mapAttrs (_: users) {
      "postgresql.service" = options.services.postgresql.ensureDatabases or undefined;
      "mysql.service" = options.services.mysql.ensureDatabases or undefined;
      "nginx.service" = options.services.nginx.virtualHosts or undefined;
      "caddy.service" = options.services.caddy.virtualHosts or undefined;
      "httpd.service" = options.services.httpd.virtualHosts or undefined;
    }
  );

  # Only the primary can answer an HTTP challenge. With DNS challenges, each node obtains its own certificates.
  isAcme = isDefinedIn "security/acme.*";
  sharedAcmeUnits = lib.optionals (lib.any (cert: cert.dnsProvider == null) (
    lib.attrValues (config.security.acme.certs or { })
  )) (lib.filter isAcme inventory.concrete);

  # The jobs that archive files, with the paths that they read and skip, and the option that lists the latter.
  archivers =
    let
      job = unit: sourcesKey: excludesKey: option: settings: {
        unit = "${unit}.service";
        sources = lib.filter lib.isString (lib.toList (settings.${sourcesKey} or [ ]));
        excludes = settings.${excludesKey} or [ ];
        excludeOption = "services.${option}.${excludesKey}";
      };
      each =
        option: jobNamed:
        lib.mapAttrsToList (name: jobNamed name "${option}.${lib.strings.escapeNixString name}");
      ifEnabled = module: lib.optionals (services.${module}.enable or false);
      borgmatic = job "borgmatic" "source_directories" "exclude_patterns";
    in
    each "restic.backups" (name: job "restic-backups-${name}" "paths" "exclude") (
      services.restic.backups or { }
    )
    ++ each "borgbackup.jobs" (name: job "borgbackup-job-${name}" "paths" "exclude") (
      services.borgbackup.jobs or { }
    )
    ++ ifEnabled "borgmatic" (
      [ (borgmatic "borgmatic.settings" services.borgmatic.settings) ]
      ++ each "borgmatic.configurations" (_: borgmatic) services.borgmatic.configurations
    )
    # Its `include` takes precedence over `exclude`.
    ++ ifEnabled "duplicity" (
      lib.optional (services.duplicity.include == [ ]) (
        job "duplicity" "root" "exclude" "duplicity" services.duplicity
      )
    );
  isArchiver = name: lib.any (job: job.unit == name) archivers;
  # What else a backup job reads.
  backupSources."mysql-backup.service" = [ services.mysql.dataDir ];
  # The backup jobs that do not cross mount points, with the option that lists their paths.
  oneFileSystemJobs =
    let
      select =
        prefix: option: argumentsOf: jobs:
        lib.mapAttrs'
          (
            name: _:
            lib.nameValuePair "${prefix}${name}.service" "${option}.${lib.strings.escapeNixString name}.paths"
          )
          (lib.filterAttrs (_: job: lib.any (matches "-x|--one-file-system") (words (argumentsOf job))) jobs);
    in
    select "restic-backups-" "services.restic.backups" (job: job.extraBackupArgs) (
      services.restic.backups or { }
    )
    // select "borgbackup-job-" "services.borgbackup.jobs" (job: job.extraCreateArgs) (
      services.borgbackup.jobs or { }
    );

  homes = concatAttrs (_: user: lib.optional user.isNormalUser user.home) config.users.users;
  # State that a unit's settings do not show.
  state = lib.mapAttrs (_: lib.filter (matches "/(.*/)?[^/.]+/?")) writableVolumes // {
    "postfix.service" = [
      "/var/lib/postfix"
      (services.postfix.settings.main.mail_spool_directory or "/var/spool/mail")
    ];
    "dovecot.service" = [ "/var/lib/dovecot" ];
  };
  # Their location depends on the engine's configuration and user.
  namedVolumesOf =
    name: lib.filter (volume: !lib.hasPrefix "/" volume) (writableVolumes.${name} or [ ]);
  possibleState =
    writableVolumes
    // serviceKeys "container@" (
      container:
      concatAttrs (_: mount: lib.optional (!mount.isReadOnly) (hostPathOf mount)) container.bindMounts
      ++ map (flag: lib.elemAt (splitOn "[=:]" flag) 1) (
        lib.filter (matches "--bind=/.*") (
          words (lib.replaceStrings [ "--bind " ] [ "--bind=" ] (toString container.extraFlags))
        )
      )
    ) (config.containers or { })
    // lib.genAttrs machines (
      unit:
      let
        machine = inventory.instanceOf unit;
        fieldsOf =
          key: map (splitOn ":") (lib.toList (config.systemd.nspawn.${machine}.filesConfig.${key} or [ ]));
        # The last of three or more fields is the destination, and a plus sign stands for the machine's root.
        layersOf = fields: lib.take (if lib.length fields > 2 then lib.length fields - 1 else 2) fields;
      in
      lib.filter (lib.hasPrefix "/") (
        [ "/var/lib/machines/${machine}" ]
        ++ lib.concatMap (lib.take 1) (fieldsOf "Bind")
        ++ lib.concatMap layersOf (fieldsOf "Overlay")
        ++ lib.filter (path: !matches "/(etc|nix|usr)/.*" path) (
          lib.concatMap (lib.take 1) (fieldsOf "BindReadOnly")
          ++ lib.concatMap layersOf (fieldsOf "OverlayReadOnly")
        )
        ++ map (user: config.users.users.${user}.home or "/home/${user}") (words (fieldsOf "BindUser"))
      )
    )
    // {
      "nfs-server.service" = lib.filter (lib.hasPrefix "/") (
        words (lib.filter lib.isString [ (services.nfs.server.exports or "") ])
      );
      "openldap.service" =
        if services.openldap.configDir or null == null then
          lib.optional (services.openldap.mutableConfig or false) "/etc/openldap/slapd.d"
        else
          [ (toString services.openldap.configDir) ];
      "samba-smbd.service" = lib.optionals (services.samba.settings or { } ? homes) homes;
      "vsftpd.service" = lib.optionals (
        services.vsftpd.localUsers or false && services.vsftpd.localRoot == null
      ) homes;
      "postfix.service" = lib.optionals (
        services.postfix.settings.main.home_mailbox or null != null
      ) homes;
    };
  # What a container mounts from the host, even if it only reads it.
  containerMounts =
    volumesWhere (_: true)
    // serviceKeys "container@" (container: map hostPathOf (lib.attrValues container.bindMounts)) (
      config.containers or { }
    );
  # State that each node can maintain for itself: Borg's client files, a trust anchor, the NFS client's files, and a former location.
  localState = [
    "/root/.config/borg"
    "/var/lib/unbound"
    "/var/lib/nfs"
    "/var/postfix"
  ]
  ++ lib.optional (sharedAcmeUnits == [ ]) "/var/lib/acme";
  stateless = words "nginx httpd haproxy unbound";
  # These create files in the name of login accounts.
  servesLoginUsers = words "dovecot.service samba-smbd.service vsftpd.service";
  # Services that name their data after the host, with the variable that overrides the name.
  hostBound."rabbitmq.service" = {
    variable = "RABBITMQ_NODENAME";
    value = "rabbit@localhost";
  };
  # This does nothing while nginx is stopped.
  harmless = [ "nginx-config-reload.service" ];
}
