# Shortens the hold-down time.
{
  defaults.services.hotspare.groups.default = {
    holdDown = "1s";
  };
}
