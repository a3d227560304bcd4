# Finds the directories in which a set of members keeps its state, and the other services that use them.
{
  config,
  exceptions,
  inventory,
  lib,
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
    unwrap
    words
    ;
  inherit (inventory) setting;
  inherit (lib) concatMap elem filter;

  fileSystems = lib.attrValues config.fileSystems;
  networkMounts = map (it: it.mountPoint) (
    filter (
      it: matches "nfs4?|cifs|smb3|ceph|glusterfs|fuse[.](sshfs|rclone)" (it.fsType or "")
    ) fileSystems
  );
  disposable = words "/bin /boot /dev /etc /lib /nix /proc /root/.cache /root/.config /run /sys /tmp /usr /var/cache /var/empty /var/lib/nixos /var/lib/systemd /var/lock /var/log /var/run /var/tmp";
  isDurable =
    path:
    !isWithinAny (disposable ++ networkMounts ++ exceptions.localState) path
    && !matches "/|/(home|root|srv)|/var(/(db|lib|lib/private|spool))?|/var/lib/hotspare.*" path;
  # Keeps the absolute paths, up to the first component with a variable or a wildcard.
  clean =
    values:
    filter isDurable (
      concatMap (
        value:
        let
          found = builtins.match "[-+]*(/[^%$*{]*)/.*" "${builtins.unsafeDiscardStringContext (toString value)}/";
        in
        lib.optional (found != null) (normalize (lib.head found))
      ) values
    );

  dataRoots =
    words "/data /export /home /media /mnt /opt /persist /srv /storage /tank /var"
    ++ map (pool: "/${pool}") (config.boot.zfs.extraPools or [ ])
    ++ lib.subtractLists [ "/" ] (map (it: it.mountPoint) fileSystems);
  isSecret =
    text:
    matches ".*(secret|passw|token|credential|(^|[^a-z])cert|/keys?(/|$)|[.](env|key|pem|crt|sock)$).*" (
      lib.toLower text
    );
  pathsIn =
    text:
    filter (path: isWithinAny dataRoots path && !isSecret path) (
      clean (filter (lib.hasPrefix "/") (splitOn "[][:space:]'\"=:,;()<>?\\[]+" text))
    );

  beforeColon = concatMap (value: lib.take 1 (splitOn ":" value));
  stateDirectories =
    unit: map (name: "/var/lib/${name}") (beforeColon (setting "StateDirectory" unit));
  accessedBy =
    unit:
    clean (
      concatMap (key: setting key unit) [
        "ReadWritePaths"
        "ReadWriteDirectories"
        "WorkingDirectory"
      ]
      ++ beforeColon (setting "BindPaths" unit)
      ++ inventory.valuesOf unit (it: it.unitConfig.RequiresMountsFor or "")
    );
  mentionedBy =
    unit:
    pathsIn (
      concatMap (key: setting key unit) [
        "ExecStart"
        "ExecStartPre"
        "Environment"
      ]
      ++ inventory.valuesOf unit (
        it:
        [
          it.script
          it.preStart
        ]
        ++ lib.attrValues (removeAttrs it.environment [ "PATH" ])
      )
    );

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

  # The paths that the user has written into a module's options.
  configuredPaths =
    key: tree:
    if !lib.isOption tree then
      concatAttrs configuredPaths tree
    else
      lib.optionals (inventory.isVisible tree) (
        orNothing (
          lib.optionals (tree.highestPrio < 1500) (
            concatMap (
              it: lib.optionals (!inventory.isInNixpkgs (toString it.file)) (pathsInValue 6 key it.value)
            ) tree.definitionsWithLocations
          )
        )
      );
  pathsInValue =
    depth: key: definition:
    lib.optionals
      (
        depth > 0
        && !isSecret key
        && !matches ".*([pP]ackages?|pkgs|[kK]ey(File)?|[eE]nvironmentFiles?)" key
      )
      (
        concatMap (
          value:
          if lib.isString value && matches "/(home|srv)(/|/%.*)?" value then
            [ "/${lib.head (splitOn "/" value)}" ]
          else if lib.isString value then
            (
              if matches ".*(dir|directory|folder)|path|root" (lib.toLower key) then
                clean [ value ]
              else
                pathsIn value
            )
          else if lib.isList value then
            concatMap (pathsInValue (depth - 1) key) value
          else
            lib.optionals (builtins.isAttrs value && !value ? outPath) (
              lib.optionals (matches ".*(dirs|directories|folders|paths)" (lib.toLower key)) (
                clean (lib.attrNames value)
              )
              ++ concatAttrs (pathsInValue (depth - 1)) value
            )
        ) (unwrap definition)
      );
in
{
  inherit stateDirectories;

  find =
    {
      members,
      added,
      excluded,
      mountPoints ? [ ],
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
        ++ clean (
          map (user: user.home) users ++ rules (rule: createsDirectory rule && elem rule.user userNames)
        );
      mentioned =
        concatMap mentionedBy (filter (unit: !lib.hasInfix "@" unit) services)
        ++ clean (rules (rule: elem rule.file members.files && !lib.hasPrefix "L" rule.type));
      topDirectories = concatMap (
        path:
        lib.optional (matches "/var/(lib|db|spool)/.*" path) "/${lib.concatStringsSep "/" (lib.take 3 (splitOn "/" path))}"
      ) mentioned;
      found = declared ++ filter isNamesake (accessed ++ clean topDirectories);

      # With DynamicUser=, /var/lib/NAME is a symbolic link.
      private = clean (
        concatMap stateDirectories (filter (unit: lib.any isTrue (setting "DynamicUser" unit)) services)
      );
      physical =
        path:
        if isWithinAny private path then "/var/lib/private${lib.removePrefix "/var/lib" path}" else path;
      # A backup should not share the volume with its original.
      without =
        trees: paths:
        filter (path: !isWithinAny (map physical trees ++ [ "/var/backup" ]) path) (map physical paths);
      # Excluding a parent directory ends its warning, but keeps the state below it.
      excludedState = filter (path: isWithinAny (map physical found) (physical path)) excluded;
      wanted = without excludedState;
      directories = outermost (wanted found ++ map physical (map normalize added));

      used = mountPoints ++ directories ++ filter (path: !isWithinAny excludedState path) found;
      usesState =
        unit:
        lib.any (isWithinAny used) (accessedBy unit ++ mentionedBy unit ++ stateDirectories unit)
        || lib.any (source: isWithinAny used source || lib.any (isWithin source) used) (
          map (source: toString (builtins.match "([^*?[]*)/.*" "${source}/")) (
            words (exceptions.backupSources.${unit} or [ ])
          )
        )
        || directories != [ ] && overlap userNames (setting "User" unit);
    in
    {
      inherit directories usesState;
      # Includes nested directories, such as PostgreSQL's for its major version.
      layout = sortedSet (wanted declared ++ directories);
      isMentionedIn = text: lib.any (path: lib.hasInfix path text) used;
      # hotspare refuses to mount anything on these trees.
      unmountable = outermost (
        filter
          (
            path:
            matches "/(etc|nix|usr)/.+" path
            && !isWithinAny (
              excluded
              ++ [
                "/nix/store"
                "/nix/var"
              ]
            ) path
          )
          (
            map (lib.removePrefix "-") (
              words (
                concatMap directoryOptions members.trees
                ++ concatMap (
                  unit: setting "ReadWritePaths" unit ++ exceptions.possibleState.${unit} or [ ]
                ) services
              )
            )
          )
      );
      isEmpty = found == [ ];
      uncertain = outermost (
        filter (path: !isWithinAny directories path) (
          without excluded (
            accessed
            ++ mentioned
            ++ clean (concatMap (unit: exceptions.possibleState.${unit} or [ ]) services)
            ++ concatMap (configuredPaths "") (members.trees ++ members.instances)
          )
        )
      );
    };
}
