# Finds the paths in a setting, and tells those that can hold state from those that belong to the host.
{
  config,
  exceptions,
  lib,
}:
let
  inherit (import ../util.nix lib)
    isWithinAny
    matches
    normalize
    splitOn
    words
    ;
  inherit (lib) concatMap filter;

  fileSystems = lib.attrValues config.fileSystems;
  disposable = words "/bin /boot /dev /etc /homeless-shelter /lib /lib64 /nix/store /nix/var /proc /root/.cache /run /sbin /sys /tmp /usr /var/cache /var/empty /var/lib/nixos /var/lib/systemd /var/lock /var/log /var/run /var/tmp";
  dataRoots =
    words "/data /export /home /media /mnt /opt /persist /root /srv /storage /tank /var"
    ++ map (pool: "/${pool}") (config.boot.zfs.extraPools or [ ])
    ++ lib.subtractLists [ "/" ] (map (it: it.mountPoint) fileSystems);

  # The settings and the directives of web servers whose arguments are paths of URLs.
  isUrlKey = matches ".*(ur[il]s?|endpoints?|routes?|(context|http|metrics|telemetry|cookie|url).?path|(path|route|url).?prefix|context.?root)|locations|prefixes|rule|tryfiles|index|return";
  isUrlLine = matches "[[:space:]]*(location|rewrite|return|try_files|error_page|auth_request|handle|handle_path|route|redir|respond|reverse_proxy|uri|acl|ProxyPass[[:alpha:]]*|Rewrite[[:alpha:]]*|<Location)[[:space:]][^{;]*[{;]?[[:space:]]*";
  # A short option can be attached to its argument, as in -d/srv/data.
  withoutOption =
    word:
    let
      argument = builtins.match "-[[:alpha:]]+(/.*)" word;
    in
    if argument == null then word else lib.head argument;
  # In these URLs, the path is the name of a database on the local server.
  withoutDatabases =
    text:
    toString (
      splitOn "(ecto|mariadb|mongodb|mysql2?|pgsql|postgis|postgres|postgresql|rediss?)([+][[:alnum:]_]+)?:///[[:alnum:]_-]+([^[:alnum:]_./-]|$)" text
    );
  # Two slashes start the host of a URL, and three start its path.
  tokensOf =
    text:
    filter (matches "[-+]?(/|///+)[^/^].*") (
      map withoutOption (
        splitOn "[][:space:]'\"`=:,;(<>?|&\\[]+|[)]+([^/]|$)" (
          lib.replaceStrings [ "</" "{/" ] [ " " " /" ] (withoutDatabases text)
        )
      )
    );
  isPathWithSpaces = matches "/[^[:space:]:;]+( [^/[:space:]:;][^[:space:]:;]*)+";
  # The quoted or escaped paths with spaces, of which `tokensOf` finds only the first word.
  quotedIn =
    text:
    map (lib.replaceStrings [ "\\ " ] [ " " ]) (
      filter (it: it != null && isPathWithSpaces it) (
        lib.concatLists (
          filter lib.isList (
            builtins.split "[\"']([^\"' ]*[=:])?(/[^\"':]*)[\"':]|[ =](/([^ ]*\\\\ )+[^ ]*)" text
          )
        )
      )
    );
in
rec {
  isNetworkType = matches "nfs4?|cifs|smb3|ceph|glusterfs|fuse[.](sshfs|rclone)";
  networkMounts = map (it: it.mountPoint) (filter (it: isNetworkType (it.fsType or "")) fileSystems);
  # The trees that need no replication.
  hostTrees = disposable ++ networkMounts ++ exceptions.localState;
  # These hold the data of many services, so they are reported but never derived.
  isShared = matches "/(home|root|srv)|/var(/(db|lib|lib/private|spool))?";

  # Keeps the absolute paths, up to the first component with a variable or a wildcard.
  absolute = concatMap (
    value:
    let
      found = builtins.match "[-+]*(/[^%$*{]*)/.*" "${builtins.unsafeDiscardStringContext (toString value)}/";
    in
    lib.optional (found != null) (normalize (lib.head found))
  );
  durable =
    values:
    filter (
      path:
      !isWithinAny hostTrees path
      && !matches "/|/nix|/var/lib/hotspare(-(arbiter|gate|keep|replicate))?(/.*)?" path
    ) (absolute values);

  # Every path that the user has written counts, whatever its name. nixpkgs uses only the usual trees for data, which
  # tells its paths from URLs and patterns.
  pathsIn =
    {
      key,
      text,
      isDefault,
    }:
    let
      hasSpaces =
        matches ".*(dirs?|director(y|ies)|folders?|paths?|root|home|location)" key && isPathWithSpaces text;
      mayHaveSpaces =
        !matches "(exec.*|.*(command|cmd|script|exports|config)|tryfiles)?" key && isPathWithSpaces text;
      inLine =
        line:
        let
          paths = durable (
            if hasSpaces then
              [ line ]
            else
              map (lib.removeSuffix "}") (tokensOf line) ++ quotedIn line ++ lib.optional mayHaveSpaces line
          );
        in
        if isDefault || isUrlKey key && !lib.hasInfix ":" line || isUrlLine line then
          filter (
            path: isWithinAny dataRoots path && !isShared path && !matches "/(export|media|storage)" path
          ) paths
        else
          paths;
    in
    concatMap inLine (
      filter (line: lib.hasInfix "/" line && !matches "[[:space:]]*#.*" line) (splitOn "\n" text)
    );
}
