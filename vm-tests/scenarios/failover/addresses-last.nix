# Uses a long lease.
{
  defaults.services.hotspare.groups.default.outageBudget = "60s";
}
