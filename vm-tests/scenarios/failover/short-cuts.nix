# Uses a lease that outlasts short network outages.
{
  defaults.services.hotspare.groups.default = {
    outageBudget = "26s";
  };
}
