# Expected error: has no such node
{ lib, ... }: { networking.hostName = lib.mkForce "gamma"; }
