# Reports the backup jobs that would archive a replica while it is in use.
{
  config,
  hotspareAnalysis,
  lib,
  ...
}:
let
  inherit (import ./util.nix lib)
    commas
    isWithinAny
    nixList
    normalize
    sortedSet
    ;
  inherit (import ./topology.nix { inherit config lib; }) backingFiles;
  inherit (hotspareAnalysis) exceptions state;

  # Borg's patterns can start with their style, and need no leading slash.
  treeOf = pattern: normalize (lib.elemAt (builtins.match "([a-z]{2}:)?(.*[^/*]|)[/*]*" pattern) 1);
  warningsFor =
    job:
    let
      files = lib.filter (
        file:
        isWithinAny (state.sourcesOf job) file
        && !isWithinAny (lib.subtractLists [ "/" ] (map treeOf job.excludes)) file
      ) (sortedSet (lib.concatMap state.namesOf backingFiles));
    in
    lib.optional (files != [ ]) ''
      services.hotspare: ${job.unit} would archive ${commas files}, which changes during the backup, so the copy is unusable.
      To save a volume's data, archive its mounted directories on the primary, or the image from `hotspare volume backup`.
      Add: ${job.excludeOption} = ${nixList files};'';
in
{
  warnings = lib.mkIf config.services.hotspare.enable (
    lib.concatMap warningsFor exceptions.archivers
  );
}
