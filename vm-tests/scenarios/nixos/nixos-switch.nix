# Adds two specialisations: a harmless change, and one that removes the primary from its group.
{ lib, ... }:
let
  specialisations = {
    system.switch.enable = true;
    specialisation.changed.configuration.services = {
      hotspare.groups.tasks.candidates = [
        "alpha"
        "beta"
      ];
      nginx.virtualHosts.default.locations."= /new".return = "204";
    };
    specialisation.without-alpha.configuration.services.hotspare.groups.default.candidates =
      lib.mkForce
        [ "beta" ];
  };
in
{
  nodes.alpha = specialisations;
  nodes.beta = specialisations;
}
