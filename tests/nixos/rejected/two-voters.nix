# Expected error: 2 voters can split
{ lib, ... }: {
  services.hotspare.voters = lib.mkForce [
    "alpha"
    "beta"
  ];
}
