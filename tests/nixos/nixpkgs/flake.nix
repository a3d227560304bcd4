{
  description = "A model of the parts of nixpkgs and NixOS that hotspare uses; see ../README.md";

  outputs = _: import ./.;
}
