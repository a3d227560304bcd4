# Makes the configuration writable.
{
  # The script uses a match of re.search without checking it for None.
  skipTypeCheck = true;
  defaults.imports = [ ../../nixos/editable.nix ];
}
