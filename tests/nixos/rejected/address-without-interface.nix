# Expected error: without an interface
{ services.hotspare.groups.default.addresses = [ { address = "192.0.2.11/24"; } ]; }
