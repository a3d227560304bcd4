# Reports the parts of a service that would not fail over with its group, with the lines that fix each.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  cfg = config.services.hotspare;
  inherit (import ./util.nix lib)
    closure
    commas
    concatAttrs
    intersect
    isWithin
    isWithinAny
    matches
    namesWhere
    nixList
    normalize
    overlap
    sortedSet
    splitOn
    words
    ;
  inherit (hotspareAnalysis)
    exceptions
    groups
    inventory
    membership
    settings
    state
    ;
  inherit (lib)
    concatMap
    elem
    filter
    optional
    subtractLists
    ;
  topology = import ./topology.nix { inherit config lib; };

  namesFor = units: sortedSet (map inventory.nameFor units);
  ifAny = values: message: optional (values != [ ]) (message values);
  canRun = closure (unit: inventory.pullsIn unit ++ inventory.triggers unit) (
    inventory.bootTargets ++ topology.listedUnits
  );

  removeMounts = "Move the data and remove these entries from fileSystems or systemd.mounts. With impermanence, persist the parent directory instead, which leaves the data in place for the import.";

  unusedOptions =
    name: group:
    optional (group.state != { } || group.accounts != [ ] || group.importFrom != null) ''
      services.hotspare.groups.${name}: `state`, `accounts` and `importFrom` have no effect without `modules`.
      Remove them, or add: services.hotspare.groups.${name}.modules = ${nixList (namesFor group.services)};'';

  errors =
    name: group:
    let
      option = "services.hotspare.groups.${name}";
      inherit (groups.${name}) binds derived root;
      bootMounts = map (it: it.where) (state.mountsBeside groups.${name}.expected.units);
      bound = state.withAliases (lib.attrNames binds);
      isExcluded =
        module:
        let
          units = membership.ownUnits module;
        in
        units != [ ] && subtractLists derived.excluded units == [ ];
      device = "/dev/hotspare/${toString group.stateVolume}";
      usesDevice =
        members:
        lib.any (it: elem device (splitOn "[^[:alnum:]/._-]+" it.text)) (
          concatMap settings.ofUnit members.services
          ++ settings.definedIn (members.trees ++ members.instances)
        );
      addStorage =
        if group.replica != null then
          "A group with a replica cannot have a volume. Move these modules to a group with a volume and `follows = \"${name}\"`."
        else if group.volumes == { } then
          "Add: ${option}.volumes.data = { backing = \"/dev/disk/by-id/...\"; create = true; };"
        else
          "Set ${option}.stateVolume to the name of a volume without `lvm`.";
    in
    ifAny (filter (module: (membership.resolve module).units == [ ]) group.modules) (names: ''
      ${option}.modules: found no units for ${commas names} on ${topology.host}.
      Enable the service on every candidate. Name it as in `services.NAME`, or name one of its units.'')
    ++ ifAny (filter isExcluded group.modules) (names: ''
      ${option}: `exclude` covers all units of ${commas names}, which `modules` lists.
      Remove the entry from one of the two options.'')
    ++ ifAny (lib.optionals (root == null) derived.unmounted) (paths: ''
      ${option} has no volume for the state in ${commas paths}.
      ${addStorage}
      To give each node its own copy instead, add: ${option}.exclude = ${nixList paths};'')
    ++
      optional (root != null && !elem device group.exclude && usesDevice groups.${name}.expected.members)
        ''
          ${option} would mount ${device} for its state, but one of its services uses that device.
          Set ${option}.stateVolume to another volume or to null. If the service does not write to it, add: ${option}.exclude = ${nixList [ device ]};''
    ++ ifAny (filter (isWithinAny bound) bootMounts) (paths: ''
      ${option} would hide the file systems at ${commas paths}.
      ${removeMounts}
      If each node may have its own, add: ${option}.exclude = ${
        nixList (sortedSet (filter (path: lib.any (isWithin path) paths) bound))
      };'')
    ++
      ifAny
        (filter (
          path: isWithinAny bound path || lib.any (isWithin path) bound
        ) hotspareAnalysis.replicaDirectories)
        (paths: ''
          ${option} would mount its volume over the data of a replica in ${commas paths}.
          Keep the group's state in other directories.'')
    ++ optional (group.importFrom != null && !elem group.importFrom group.candidates) ''
      ${option}.importFrom is not a candidate of the group.
      Set it to one of ${commas group.candidates}.''
    ++ topology.concatLocalGroups (
      other: _:
      ifAny (lib.optionals (name < other) (intersect derived.units groups.${other}.derived.units))
        (units: ''
          ${option} and the group ${other} both need ${commas (namesFor units)}.
          Put their modules into one group.'')
    );

  findings =
    name: group:
    let
      option = "services.hotspare.groups.${name}";
      inherit (groups.${name}) binds derived expected;
      inherit (expected) members;
      hasStorage = topology.mountPointsOf group != [ ];
      mounts = topology.mountPointsOf group ++ lib.attrNames binds;
      addModules = units: "${option}.modules = ${nixList (namesFor units)};";
      exclude = values: "${option}.exclude = ${nixList values};";

      gated = closure inventory.requiredBy (
        closure inventory.triggers group.services
        ++ lib.attrNames (topology.gatedServicesOf group)
        ++ derived.units
      );
      isGated =
        unit:
        elem unit gated
        ||
          overlap gated (inventory.related [ "partOf" ] unit)
          && overlap (concatMap inventory.pullsIn gated) [ unit ]
        || lib.any (isWithinAny (topology.mountPointsOf group)) (
          inventory.valuesOf unit (it: it.unitConfig.RequiresMountsFor or "")
        );
      ungated = filter (unit: inventory.isService unit && !isGated unit) (
        intersect canRun (subtractLists exceptions.harmless expected.units)
      );
      unreplicated = filter (path: !isWithinAny derived.unmounted path) expected.unmounted;

      # The services of a group without data are expected to read files that each node has.
      uncertain =
        if topology.hasData group || group.modules != [ ] then expected.uncertain else expected.writable;
      namedVolumes = subtractLists group.exclude (
        sortedSet (map (volume: "volume:${volume}") (concatMap exceptions.namedVolumesOf members.services))
      );

      earlyBinds = map (it: it.where) (
        filter (it: isWithinAny (state.withAliases mounts) it.what) (state.mountsBeside expected.units)
      );

      # The trees whose whole content a service hands out or takes over.
      managedTrees =
        let
          recursiveArguments =
            line:
            let
              fields = words line;
              has = pattern: lib.any (matches pattern) fields;
            in
            lib.optionals (has "([-+!]*/.*/)?ch(own|grp|mod)" && has "-[a-zA-Z]*R[a-zA-Z]*|--recursive") (
              map (lib.removeSuffix "/*") fields
            );
          lines = concatMap (it: splitOn "[\n;&|]" it.text) (concatMap settings.commandsOf members.services);
        in
        map normalize (
          filter (matches "/.+") (
            map (rule: rule.path) (filter (rule: matches "[AZ].*" rule.type) inventory.tmpfiles)
            ++ concatMap recursiveArguments (filter (lib.hasInfix "ch") lines)
            ++ concatMap (unit: exceptions.possibleState.${unit} or [ ]) members.services
            ++ map (it: it.text) (filter (it: it.key == "path") (settings.definedIn members.trees))
          )
        );
      treesAboveState = lib.optionals (binds != { }) (
        sortedSet (filter (tree: isWithin tree (toString groups.${name}.root)) managedTrees)
      );

      isDaemon = unit: !elem "oneshot" (inventory.setting "Type" unit);

      # Each module must account for its own state, whether it was named or came with another one.
      aloneWith =
        modules: units:
        membership.find {
          names = modules ++ units;
          outside = subtractLists units (members.units ++ inventory.concrete);
        };
      stateOf =
        module: services:
        state.find {
          members = aloneWith (intersect group.modules [ module ]) services;
          added = [ ];
          excluded = [ ];
        };
      hasUnknownState =
        module: services:
        let
          daemons = filter isDaemon services;
          namesOf =
            unit:
            [
              module
              unit
              (inventory.stemOf unit)
            ]
            ++ filter (it: elem unit (membership.resolve it).units && !hasOtherModule it unit) group.modules;
          hasOtherModule = it: unit: inventory.moduleFilesOf unit != [ ] && it != module;
        in
        (daemons != [ ] || elem module group.modules || overlap services members.requested)
        && !overlap (lib.attrNames group.state ++ exceptions.stateless) (concatMap namesOf services)
        && !lib.all state.isConfined (if daemons == [ ] then services else daemons)
        && (stateOf module services).isEmpty;
      # A unit without a module of its own, such as a PHP pool, is judged with the entry that selects it.
      ownerOf =
        unit:
        lib.head (
          lib.optionals (inventory.moduleFilesOf unit == [ ] && !exceptions.isDatabase unit) (
            filter (it: elem unit (membership.resolve it).units) group.modules
          )
          ++ [ (inventory.nameFor unit) ]
        );
      servicesByOwner = builtins.groupBy ownerOf derived.members.services;
      # An import stops the services of the entry that lists a directory, so each path goes to a module that uses it.
      addState =
        paths:
        let
          referred = lib.mapAttrs (module: services: (stateOf module services).uncertain) servicesByOwner;
          userOf =
            path:
            lib.head (
              namesWhere (lib.any (isWithin path)) referred ++ group.modules ++ namesFor group.services
            );
        in
        toString (
          lib.mapAttrsToList (
            module: own: "${option}.state.${lib.strings.escapeNixString module} = ${nixList own};"
          ) (builtins.groupBy userOf paths)
        );
      # The service of such a socket, timer or path comes from a package.
      startsOpaqueService = unit: !lib.all inventory.exists (inventory.triggers unit);
      unknown =
        lib.attrNames (lib.filterAttrs hasUnknownState servicesByOwner)
        ++ subtractLists (lib.attrNames (servicesByOwner // group.state)) (
          sortedSet (map ownerOf (filter startsOpaqueService derived.members.units))
        );

      # The state that lies below a job's paths, but on another file system.
      skippedBy =
        job:
        let
          sources = state.backupSourcesOf job;
          isReached =
            path:
            lib.any (
              source:
              isWithinAny mounts source && (isWithin source path || isWithin source (binds.${path} or path))
            ) sources;
        in
        filter (
          path: isWithinAny mounts path && isWithinAny sources path && !isReached path
        ) expected.directories;

      # A module without a file of its own, as many flakes export, has the location of the file that imports it.
      neighboursIn =
        file:
        let
          own = map (it: it.name) (inventory.modulesIn file);
          isNamed =
            unit:
            lib.any (module: lib.hasPrefix module unit) own
            || elem unit derived.members.requested
            || !elem file (inventory.filesOf unit) && elem (inventory.nameFor unit) group.modules;
        in
        lib.optionals (!inventory.isInNixpkgs file && elem file (inventory.enabledBy file)) (
          filter (unit: !isNamed unit) (
            intersect derived.members.services (concatMap inventory.unitsOf (inventory.enabledBy file))
          )
        );

      # Besides the members' own accounts, these can own files on the volume.
      tmpfilesOwners =
        key:
        map (rule: lib.removePrefix ":" rule.${key}) (
          filter (rule: isWithinAny expected.directories rule.path) inventory.tmpfiles
        );
      loginUsers = filter (
        user:
        user.isNormalUser
        && (overlap exceptions.servesLoginUsers members.units || isWithinAny expected.directories user.home)
      ) (lib.attrValues config.users.users);
      configuredAccounts =
        pattern:
        concatMap (it: splitOn "[[:space:],@+]+" it.text) (
          filter (it: matches pattern it.key) (settings.definedIn (members.trees ++ members.instances))
        );
      unitAccounts = key: concatMap (inventory.setting key) (expected.units ++ members.templates);
      configuredUsers = inventory.accountKeys "users" (
        configuredAccounts ".*(user|uid)" ++ unitAccounts "User"
      );
      writers = map (key: config.users.users.${key}) (members.users ++ configuredUsers);
      owners = {
        users = tmpfilesOwners "user" ++ map (user: user.name) (loginUsers ++ writers);
        groups =
          tmpfilesOwners "group"
          ++ configuredAccounts ".*(group|gid)"
          ++ unitAccounts "Group"
          ++ map (user: user.group) (loginUsers ++ writers)
          ++ lib.optionals (lib.concatLists (lib.attrValues group.state) != [ ]) (
            # NixOS adds each user to the `members` of its `extraGroups`.
            concatAttrs (
              _: it: optional (overlap (it.members or [ ]) (map (user: user.name) writers)) it.name
            ) config.users.groups
            ++ concatMap (inventory.setting "SupplementaryGroups") members.services
          );
      };
      rootlessUsers = filter (key: config.users.users.${key}.autoSubUidGidRange or false) (
        inventory.accountKeys "users" (
          concatMap (inventory.setting "User") (filter exceptions.isContainer members.services)
        )
      );
      floating = lib.optionals (
        hasStorage && (binds != { } || expected.directories != expected.unmounted)
      ) (floatingOf "users" "uid" ++ floatingOf "groups" "gid");
      floatingOf =
        kind: id:
        concatMap (
          key:
          let
            account = config.users.${kind}.${key};
          in
          optional (account.${id} == null) {
            inherit (account) name;
            setting = "users.${kind}.${lib.strings.escapeNixString key}.${id}";
            canJoin = binds != { } && !(account.isNormalUser or false);
          }
        ) (sortedSet (members.${kind} ++ inventory.accountKeys kind owners.${kind}));
      unknownAccounts = filter (
        account:
        concatMap (kind: inventory.accountKeys kind [ account ]) [
          "users"
          "groups"
        ] == [ ]
      ) group.accounts;
    in
    {
      # These predict lost data or two active nodes.
      errors =
        optional (ungated ++ unreplicated != [ ]) (
          lib.concatStringsSep "\n" (
            [ "${option}.services covers only a part of its services." ]
            ++ ifAny ungated (units: "These units are not restricted to the primary: ${commas units}.")
            ++ ifAny unreplicated (
              paths: "This state is not on a volume, so a failover loses it: ${commas paths}."
            )
            ++ [ "To include them, add: ${addModules (filter inventory.exists group.services)}" ]
            ++ [ "If that is intended, add: ${exclude (ungated ++ unreplicated)}" ]
          )
        )
        ++ ifAny unknownAccounts (names: ''
          ${option}.accounts names no user or group of this machine: ${commas names}.
          Correct the name, or declare the account on all candidates.'')
        ++
          ifAny
            (filter (path: !isWithinAny (filter (isWithinAny (state.withAliases mounts)) group.exclude) path) (
              state.localMountsIn mounts
            ))
            (paths: ''
              ${option}: local storage is mounted on ${commas paths}, so a failover loses the data there.
              ${removeMounts}
              If each node may have its own, add: ${exclude paths}'')
        ++
          ifAny (filter (isWithinAny (topology.mountPointsOf group)) hotspareAnalysis.replicaDirectories)
            (paths: ''
              ${option}: its storage would hide the data of a replica in ${commas paths}.
              Mount it elsewhere.'')
        ++ ifAny namedVolumes (volumes: ''
          ${option}: the container engine keeps ${commas volumes} on each node, so a failover loses that data.
          Move the data to directories such as /var/lib/NAME and mount those instead. If each node may have its own, add: ${exclude volumes}'')
        ++ ifAny expected.unmountable (paths: ''
          ${option}: its services can write to ${commas paths}, which is not replicated, so a failover loses that data.
          Configure a directory below /var/lib or /srv instead. If each node may have its own, add: ${exclude paths}'')
        ++ concatAttrs (
          unit:
          { variable, value }:
          optional
            (
              group.hostName == null
              && elem unit members.units
              && inventory.valuesOf unit (it: it.environment.${variable} or "") == [ ]
            )
            ''
              ${option}: ${unit} names its data after the host, so it would start empty on another node.
              Export any existing data, and add: systemd.services.${inventory.stemOf unit}.environment.${variable} = "${value}";''
        ) exceptions.hostBound
        ++ concatAttrs (
          unit: cgroup:
          optional (elem unit members.units && !elem cgroup group.exclude) ''
            ${option}: ${unit} starts its guests outside the group's slice, so they keep running when the node loses its lease.
            Place every guest in cluster-${name}.slice as hotspare.kdl(5) describes, and then add: ${exclude [ cgroup ]}''
        ) exceptions.guestGroups;

      warnings =
        ifAny uncertain (paths: ''
          ${option}: its services refer to ${commas paths}, which each node has for itself.
          To replicate them, add these paths, or the directories of those that are files: ${
            lib.optionalString (group.modules == [ ]) "${addModules group.services} "
          }${addState paths}${lib.optionalString (lib.any (lib.hasInfix " ") paths) "\nA mount point cannot contain spaces, so rename such a directory or add its parent instead."}
          If you provide them on every node, as with secrets, or they hold no data, add: ${exclude paths}'')
        ++ ifAny treesAboveState (trees: ''
          ${option} would store ${commas (lib.attrNames binds)} inside ${commas trees}, which a service shares or whose permissions it changes recursively.
          Set ${option}.stateVolume to a volume that is mounted elsewhere.'')
        ++ ifAny earlyBinds (paths: ''
          ${option}: ${commas paths} would be mounted from its state at boot, when the volume is not mounted.
          Remove these entries from fileSystems or systemd.mounts. Use the original path, or `binds` of the volume.'')
        ++ ifAny (lib.attrNames derived.pathsOfJobs) (jobs: ''
          ${option}: these jobs move with the group, but their own state does not: ${commas jobs}.
          To replicate it, add: ${addModules jobs}
          If each node may have its own, add: ${exclude (sortedSet (lib.concatLists (lib.attrValues derived.pathsOfJobs)))}'')
        ++
          map
            (module: ''
              ${option}: cannot determine where ${module} keeps its state.
              Add its directories, or an empty list if it has none: ${option}.state.${lib.strings.escapeNixString module} = [ ];'')
            unknown
        ++ optional (derived.units != [ ] && derived.started == [ ] && group.services == [ ]) ''
          ${option}: none of the units of its modules is enabled.
          Add those that should start: ${option}.modules = ${nixList derived.members.services};''
        ++ concatAttrs (
          job: pathsOption:
          ifAny (skippedBy job) (paths: ''
            ${option}: ${job} does not cross file systems, so its backups omit ${commas paths}.
            Add: ${pathsOption} = ${nixList paths};'')
        ) (removeAttrs exceptions.oneFileSystemJobs expected.excluded)
        ++ concatAttrs (
          source: tree:
          optional (hasStorage && lib.any (it: expected.isMentionedIn it.text) (settings.definedIn [ tree ]))
            ''
              ${option}: ${source} refers to its state, which is not mounted during activation at boot or on a standby.
              Create or link these files with systemd.tmpfiles.rules, which are applied after mounting.''
        ) exceptions.activationOptions
        ++ concatMap (
          file:
          ifAny (neighboursIn file) (units: ''
            ${option}: ${file} both declares and enables a module, so its other services have joined the group: ${commas units}.
            If that is intended, add: ${option}.modules = ${nixList units};
            To keep them on every node, add: ${exclude units}'')
        ) derived.members.files
        ++
          map
            (user: ''
              ${option}: each node allocates its own subordinate IDs for ${user}, so its containers may lose access to their files after a failover.
              Set users.users.${lib.strings.escapeNixString user}.subUidRanges and subGidRanges on all candidates to its ranges in the primary's /etc/subuid and /etc/subgid, and disable autoSubUidGidRange.'')
            (lib.optionals hasStorage rootlessUsers)
        ++ ifAny floating (
          accounts:
          let
            inherit (builtins.partition (it: it.canJoin) accounts) right wrong;
          in
          lib.concatStringsSep "\n" (
            [
              "${option}: some accounts that use its storage have no fixed ID, so they may lose access to their files after a failover."
            ]
            ++ ifAny right (
              it: "Add: ${option}.accounts = ${nixList (sortedSet (builtins.catAttrs "name" it))};"
            )
            ++ ifAny wrong (
              it: "Set ${commas (builtins.catAttrs "setting" it)} to the same number on all candidates."
            )
          )
        );
    };
  allFindings = topology.concatLocalGroups (
    name: group: optional (group.modules ++ group.services != [ ]) (findings name group)
  );
in
{
  config = lib.mkIf cfg.enable {
    assertions =
      map
        (message: {
          assertion = false;
          inherit message;
        })
        (
          topology.concatLocalGroups (
            name: group: if group.modules == [ ] then unusedOptions name group else errors name group
          )
          ++ concatMap (it: it.errors) allFindings
        );
    warnings = concatMap (it: it.warnings) allFindings;
  };
}
