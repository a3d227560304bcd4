# Expected error: unknown nodes: gamma
{ services.hotspare.groups.default.candidates = [ "gamma" ]; }
