# Expected error: are mutually exclusive
{ services.hotspare.arbiter.enable = true; }
