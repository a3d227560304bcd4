# Limits the number of automatic failovers.
{
  defaults.services.hotspare.groups.default = {
    movesPerHour = 1;
  };
}
