# The hosts and comparisons that analysis.nix and placement.nix share.
{ evaluate, lib }:
rec {
  expect = expected: actual: { inherit expected actual; };
  contains = part: text: expect part (if lib.hasInfix part text then part else text);
  on =
    host: group: module:
    (evaluate host [
      ../../nixos-module/examples/workloads/common.nix
      ./notes.nix
      {
        services.notes.enable = lib.mkDefault true;
        services.hotspare = {
          cluster = "demo";
          groups.default = group;
        };
      }
      module
    ]).config;
  group = {
    modules = [ "notes" ];
    volumes.data.backing = "/dev/vdb";
  };
  withGroup = changes: on "alpha" (group // changes);
  withModule = withGroup { };
  plain = withModule { };
  derived = config: config.services.hotspare.derived.default;
  messages =
    config:
    toString (
      config.warnings ++ map (it: it.message) (lib.filter (it: !it.assertion) config.assertions)
    );
  daemon =
    settings:
    {
      wantedBy = [ "multi-user.target" ];
      script = "run";
    }
    // settings;
}
