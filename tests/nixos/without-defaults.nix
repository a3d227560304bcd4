# Returns an example as it behaves in release 0.6.0, unless a test sets `defaults` itself.
lib: file: lib.recursiveUpdate (import file) { services.hotspare.defaults = lib.mkDefault null; }
