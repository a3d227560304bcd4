# Expected error: cluster.kdl.drv
{ services.hotspare.groups.default.outageBudget = "1ms"; }
