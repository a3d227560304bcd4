# Uses a lease that outlasts a daemon restart on a busy host.
{
  defaults.services.hotspare.groups.default.outageBudget = "5s";
}
