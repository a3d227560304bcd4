# Finds the directories in which a set of members keeps its state, and the other services that use them.
{
  config,
  exceptions,
  inventory,
  lib,
  settings,
}:
let
  inherit (import ../util.nix lib)
    concatAttrs
    isTrue
    isWithin
    isWithinAny
    matches
    normalize
    outermost
    overlap
    sortedSet
    splitOn
    ;
  inherit (import ./paths.nix { inherit config exceptions lib; })
    absolute
    durable
    hostTrees
    isNetworkType
    isShared
    networkMounts
    pathsIn
    ;
  inherit (inventory) setting;
  inherit (lib) concatMap elem filter;

  clean = values: filter (path: !isShared path && !isWithin "/nix" path) (durable values);

  # A volume would hide a secret that is deployed to each node, so such a path is reported instead of derived.
  isSecret =
    text:
    matches ".*(secret|passw|token|credential|(^|[^a-z])cert|/keys?(/|$)|[.](env|key|pem|crt|sock)$).*" (
      lib.toLower text
    );

  # Adds the names by which services with DynamicUser= know their directories.
  withAliases =
    paths: paths ++ map (lib.replaceStrings [ "/var/lib/private/" ] [ "/var/lib/" ]) paths;
  mounts =
    map (it: {
      where = normalize it.where;
      what = toString it.what;
      type = it.type or "";
      isAutomatic = lib.any (other: other.where == it.where) (config.systemd.automounts or [ ]);
      parents = it.wantedBy or [ ] ++ it.requiredBy or [ ];
    }) (config.systemd.mounts or [ ])
    ++ lib.mapAttrsToList (_: it: {
      where = normalize it.mountPoint;
      what = toString (it.device or "");
      type = it.fsType or "";
      parents = [ ];
      isAutomatic = !elem "noauto" (it.options or [ ]) || elem "x-systemd.automount" it.options;
    }) config.fileSystems;

  beforeColon = concatMap (value: lib.take 1 (splitOn ":" value));
  stateDirectories =
    unit: map (name: "/var/lib/${name}") (beforeColon (setting "StateDirectory" unit));
  accessedBy =
    unit:
    durable (
      concatMap (key: setting key unit) [
        "ReadWritePaths"
        "ReadWriteDirectories"
        "WorkingDirectory"
      ]
      ++ beforeColon (setting "BindPaths" unit)
      ++ inventory.valuesOf unit (it: it.unitConfig.RequiresMountsFor or "")
    );
  mentionedBy = unit: concatMap pathsIn (settings.commandsOf unit);
  # Every path of a unit. The commands of a container name paths inside it.
  referredBy =
    unit:
    accessedBy unit
    ++ durable (stateDirectories unit ++ beforeColon (setting "BindReadOnlyPaths" unit))
    ++ (
      if exceptions.isContainer unit then
        durable (exceptions.containerMounts.${unit} or [ ])
      else
        concatMap pathsIn (settings.ofUnit unit)
    );
  # Keeps the part of each path before any wildcard.
  sourcesOf =
    job:
    map (source: normalize (builtins.match "([^*?[]*)/.*" "${source}/")) (
      filter (lib.hasPrefix "/") job.sources
    );
  backupSourcesOf =
    unit:
    concatMap sourcesOf (filter (job: job.unit == unit) exceptions.archivers)
    ++ map toString (exceptions.backupSources.${unit} or [ ]);
  isDump = matches ".*(backup|dump).*";
  # A file is also visible in the source of a bind mount, such as impermanence's.
  namesOf =
    path:
    [ path ]
    ++ map (it: normalize "${it.what}/${lib.removePrefix it.where path}") (
      filter (it: isWithin it.where path && lib.hasPrefix "/" it.what && !isWithin "/dev" it.what) mounts
    );
  intersects = paths: lib.any (path: isWithinAny paths path || lib.any (isWithin path) paths);
  # systemd lets such a unit write only to the directories that its settings name.
  isConfined =
    unit: lib.any isTrue (setting "DynamicUser" unit) || elem "strict" (setting "ProtectSystem" unit);

  orNothing =
    values:
    let
      result = builtins.tryEval (builtins.deepSeq values values);
    in
    lib.optionals result.success result.value;
  directoryOptions =
    tree:
    lib.optionals (!lib.isOption tree) (
      concatAttrs (
        name: option:
        lib.optionals (
          matches "(data|state|storage|media|database|db|work|home)_?(dir|directory|folder|location|root)|home|dbpath" (
            lib.toLower name
          )
          && inventory.isVisible option
        ) (orNothing (filter lib.isString [ option.value ]))
      ) tree
    );
in
{
  inherit
    backupSourcesOf
    hostTrees
    isConfined
    isShared
    namesOf
    sourcesOf
    withAliases
    ;

  # The jobs that save an image of a volume, which every candidate should do, and the jobs that archive these images.
  imageJobsAmong =
    units:
    let
      savers = filter (
        unit: lib.any (it: lib.hasInfix "hotspare volume backup" it.text) (settings.commandsOf unit)
      ) units;
      images = concatMap mentionedBy savers;
    in
    savers ++ filter (unit: lib.any (isWithinAny (backupSourcesOf unit)) images) units;

  # The mounts that something other than these units activates. An enabled unit does so at boot, despite its gate.
  mountsBeside =
    units:
    filter (
      it:
      it.isAutomatic
      || lib.any (
        parent:
        !elem parent (lib.subtractLists inventory.startedAtBoot units)
        && !lib.hasPrefix "cluster-primary" parent
      ) it.parents
    ) mounts;

  # The mount points within these directories that have storage of the node itself.
  localMountsIn =
    directories:
    map (it: it.where) (
      filter (
        it:
        isWithinAny (withAliases directories) it.where
        && !isWithinAny (withAliases directories ++ networkMounts) it.what
        && !isNetworkType it.type
        && !matches "tmpfs|ramfs" it.type
      ) mounts
    );

  # Tests whether a job archives the dumps that these units write to the local disk, which are outdated on a standby.
  backsUpDumpOf =
    units:
    let
      dumps = filter isDump (
        concatMap (unit: accessedBy unit ++ mentionedBy unit) (
          filter (unit: !exceptions.isArchiver unit && !exceptions.isContainer unit) units
        )
      );
    in
    unit: intersects dumps (backupSourcesOf unit);

  find =
    {
      members,
      added,
      excluded,
      mountPoints ? [ ],
      replicaDirectories ? [ ],
      # Evaluating more than NixOS itself does must not break a configuration without `modules`.
      readsNixpkgs ? false,
    }:
    let
      inherit (members) services;
      users = filter (user: !user.isNormalUser) (map (name: config.users.users.${name}) members.users);
      userNames = map (user: user.name) users;
      rules = test: map (rule: rule.path) (filter test inventory.tmpfiles);
      createsDirectory = rule: matches "[dDevqQ].*" rule.type;

      declared = clean (
        concatMap (unit: stateDirectories unit ++ exceptions.state.${unit} or [ ]) services
        ++ map (user: user.home) (filter (user: user.createHome) users)
        ++ rules (rule: createsDirectory rule && elem rule.file members.files)
        ++ concatMap directoryOptions members.trees
      );
      # Other directories may belong to something else, so they count only if they are named after a member.
      stems = sortedSet (
        concatMap (name: lib.take 1 (splitOn "[-@._]" (lib.toLower name))) (services ++ userNames)
      );
      isNamesake =
        path:
        !isSecret path
        && !lib.hasInfix "." (baseNameOf path)
        && lib.any (stem: lib.hasInfix stem (lib.toLower path)) stems;
      accessed =
        concatMap accessedBy services
        ++ durable (
          map (name: config.users.users.${name}.home) members.users
          ++ rules (rule: createsDirectory rule && elem rule.user userNames)
        );
      mentionedByAll =
        units:
        concatMap mentionedBy units
        ++ clean (rules (rule: elem rule.file members.files && !lib.hasPrefix "L" rule.type));
      # The script of a container names paths inside it.
      hostServices = filter (unit: !exceptions.isContainer unit) services;
      mentioned = mentionedByAll hostServices;
      # Any other entry of /var/lib may be a file.
      isInDirectory =
        path:
        !isSecret (baseNameOf path)
        && (!isShared (dirOf path) || elem (baseNameOf path) (stems ++ map inventory.stemOf services));
      # The instances of a template share their top directory.
      topDirectories = concatMap (
        path:
        lib.optional (
          matches "/var/(lib|db|spool)/.*" path && isInDirectory path
        ) "/${lib.concatStringsSep "/" (lib.take 3 (splitOn "/" path))}"
      ) (mentionedByAll (filter (unit: !lib.hasInfix "@" unit) hostServices));
      homes = map (name: config.users.users.${name}.home) (
        filter (name: config.users.users.${name}.isNormalUser) members.users
      );
      found = declared ++ filter isNamesake (clean (lib.subtractLists homes accessed ++ topDirectories));
      # A default may belong to an unused feature, which is certain if no unit could write there.
      configured = concatMap pathsIn (
        settings.ofTrees {
          defaults = !lib.all isConfined services;
          nixpkgs = readsNixpkgs;
        } (members.trees ++ members.instances)
      );
      usesHomes =
        overlap exceptions.servesLoginUsers services
        && lib.any (it: matches "(.*[:=])?(~|%h|%[{]home[}])([/:].*)?" it.text) (
          settings.definedIn members.trees
        );
      granted =
        lib.optionals usesHomes exceptions.homes
        ++ concatMap (
          unit:
          setting "ReadWritePaths" unit
          ++ beforeColon (setting "BindPaths" unit)
          ++ exceptions.possibleState.${unit} or [ ]
        ) services;

      # With DynamicUser=, /var/lib/NAME is a symbolic link.
      private = clean (
        concatMap stateDirectories (filter (unit: lib.any isTrue (setting "DynamicUser" unit)) services)
      );
      physical =
        path:
        if isWithinAny private path then "/var/lib/private${lib.removePrefix "/var/lib" path}" else path;
      outside = trees: paths: filter (path: !isWithinAny (map physical trees) path) (map physical paths);
      # A backup should not share the volume with its original.
      without = trees: outside (trees ++ [ "/var/backup" ]);
      # Excluding a parent directory ends its warning, but keeps the state below it.
      excludedState = filter (path: isWithinAny (map physical found) (physical path)) excluded;
      wanted = without (excludedState ++ replicaDirectories);
      directories = outermost (wanted found ++ map physical (map normalize added));

      # Unless a path is the destination of a backup job, it may hold the only copy.
      originals =
        concatMap pathsIn (
          filter (it: !matches ".*(backup|dump).*|location" it.key) (
            settings.definedIn (members.trees ++ members.instances)
          )
        )
        ++ concatMap referredBy (
          filter (
            unit:
            !elem "oneshot" (setting "Type" unit)
            && !lib.any (lib.hasSuffix ".timer") (inventory.triggeredBy unit)
          ) services
        );
      # The volume holds only the link itself.
      linked = concatMap (
        rule:
        lib.optionals (lib.hasPrefix "L" rule.type && isWithinAny used rule.path) (durable [
          rule.argument
        ])
      ) inventory.tmpfiles;
      transactionLogs = map (it: it.text) (
        filter (it: exceptions.isTransactionLog it.key) (settings.definedIn members.trees)
      );
      referred =
        accessed
        ++ mentioned
        ++ configured
        ++ linked
        ++ durable granted
        ++ concatMap referredBy (members.units ++ members.templates);
      # Excluding a tree such as /var/lib decides nothing about the paths in it.
      undecided =
        paths:
        filter (path: !elem path excluded) (
          outside (directories ++ replicaDirectories ++ filter (path: !isShared path) excluded) paths
        );
      uncertain = undecided (without [ ] referred ++ originals);
      summarise =
        paths: sortedSet (filter isShared paths ++ outermost (filter (path: !isShared path) paths));

      used =
        mountPoints
        ++ directories
        ++ filter (path: !isWithinAny (excludedState ++ replicaDirectories) path) found;
      usesState =
        unit:
        lib.any (isWithinAny used) (accessedBy unit ++ mentionedBy unit ++ stateDirectories unit)
        || intersects used (backupSourcesOf unit)
        || directories != [ ] && overlap userNames (setting "User" unit);
    in
    {
      inherit directories usesState;
      # Tests whether a job archives files of the host itself, which a standby needs to have saved too.
      backsUpHost =
        unit:
        exceptions.isArchiver unit
        && !overlap userNames (setting "User" unit)
        && lib.any (
          source:
          isShared source
          || elem source [
            "/"
            "/etc"
          ]
          || durable [ source ] != [ ] && !isDump source && !intersects used [ source ]
        ) (backupSourcesOf unit);
      # Includes nested directories, such as PostgreSQL's for its major version.
      layout = sortedSet (wanted declared ++ directories);
      isMentionedIn = text: lib.any (path: lib.hasInfix path text) used;
      uncertainOf =
        job:
        summarise (
          undecided (without [ ] (lib.subtractLists (durable (backupSourcesOf job)) (referredBy job)))
        );
      # Data in a tree that is otherwise disposable. hotspare refuses to mount anything on most of these.
      unmountable = outermost (
        filter
          (
            path:
            !isWithinAny (
              excluded
              ++ directories
              ++ [
                "/nix/store"
                "/nix/var"
              ]
            ) path
          )
          (
            filter (matches "/(etc|nix|usr|var/cache|var/log|var/tmp|tmp)/.+") (
              absolute (concatMap directoryOptions members.trees ++ transactionLogs)
            )
            ++ filter (isWithin "/nix") uncertain
            ++ filter (matches "/(etc|nix|usr)/.+") (
              absolute (granted ++ rules (rule: createsDirectory rule && elem rule.user userNames))
            )
          )
      );
      writable = summarise (undecided (without [ ] (durable granted)));
      isEmpty = found ++ durable granted == [ ];
      uncertain = summarise (filter (path: !isWithin "/nix" path) uncertain);
    };
}
