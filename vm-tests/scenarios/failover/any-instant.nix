# Shortens the hold-down time and lengthens the lease.
{
  defaults.services.hotspare.groups.default = {
    holdDown = "1s";
    outageBudget = "6s";
  };
}
