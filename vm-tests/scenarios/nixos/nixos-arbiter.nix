# Runs only the arbiter on the witness, configured by a copy of the cluster configuration.
{
  nodes.witness =
    {
      lib,
      nodes,
      pkgs,
      ...
    }:
    {
      services.hotspare = {
        enable = lib.mkForce false;
        arbiter.enable = true;
        arbiter.clusters.lab = pkgs.writeText "lab.kdl" nodes.alpha.services.hotspare.configText;
      };
    };
}
