# Expected error: groups is empty
{ lib, ... }: { services.hotspare.groups = lib.mkForce { }; }
