# Adds specialisations: a harmless change, one that removes the primary, and one in which beta votes alone.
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
    specialisation.alone.configuration.services.hotspare.voters = [ "beta" ];
    specialisation.without-alpha.configuration.services.hotspare.unrelatedUnits = [ "nginx.service" ];
    specialisation.without-alpha.configuration.services.hotspare.groups.default.candidates =
      lib.mkForce
        [ "beta" ];
  };
in
{
  nodes.alpha = specialisations;
  nodes.beta = specialisations;
}
