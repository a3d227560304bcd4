# Returns an example as it behaves in release 0.6.0, unless a test sets `defaults` itself.
lib: file:
let
  example = import file;
in
example
// {
  services.hotspare = example.services.hotspare // {
    defaults = lib.mkDefault null;
  };
}
