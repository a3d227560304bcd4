# Models config/users-groups.nix. Unspecified IDs are allocated on each machine during activation.
{
  config,
  lib,
  option,
  ...
}:
let
  inherit (lib) types;
  id = option (types.nullOr types.int) null;
  accounts =
    options:
    option (types.attrsOf (
      types.submodule (
        { name, ... }: {
          options = options // {
            name = option types.str name;
          };
        }
      )
    )) { };
  idFlag = flag: value: lib.optionalString (value != null) "--non-unique ${flag} ${toString value}";
  scripts =
    isAfterEtc:
    map (script: "${script.text}\n") (
      lib.filter (script: lib.elem "etc" script.deps == isAfterEtc) (
        lib.attrValues config.system.activationScripts
      )
    );
in
{
  options.users = {
    groups = accounts { gid = id; };
    users = accounts {
      uid = id;
      group = option types.str "";
      description = option types.str "";
      home = option types.str "/var/empty";
      homeMode = option types.str "700";
      autoSubUidGidRange = option types.bool false;
      createHome = option types.bool false;
      isNormalUser = option types.bool false;
      isSystemUser = option types.bool false;
    };
  };

  config.system.build.afterEtc = lib.concatStrings (scripts true);
  config.system.build.createUsers = lib.concatStrings (
    scripts false
    ++ lib.mapAttrsToList (
      _: group:
      "grep -q ^${group.name}: /etc/group || groupadd --system ${idFlag "--gid" group.gid} ${group.name}\n"
    ) config.users.groups
    ++ lib.mapAttrsToList (
      _: user:
      "grep -q ^${user.name}: /etc/passwd || useradd --system ${idFlag "--uid" user.uid} --gid ${user.group} ${user.name}\n"
      + lib.optionalString user.createHome "mkdir -p ${user.home}\ninstall -d -m ${user.homeMode} -o ${user.name} -g ${user.group} ${user.home} 2> /dev/null || true\n"
    ) config.users.users
  );
}
