# Renders every kind of KDL value.
let
  render = import ../../nixos-module/kdl.nix;
  actual = render [
    {
      name = "plain";
      arguments = [
        "two words"
        1
        true
        null
      ];
      properties = {
        gone = null;
        "odd key" = "\"quoted\" \\ back\nnew\ttab";
      };
    }
    {
      name = "7up";
      children = [
        {
          name = "inner";
          properties.a-b = false;
          children = [ { name = "leaf"; } ];
        }
      ];
    }
  ];
  expected = ''
    plain "two words" 1 #true #null "odd key"="\"quoted\" \\ back\nnew\ttab"
    "7up" {
        inner a-b=#false {
            leaf
        }
    }
  '';
in
{
  inherit actual expected;
}
