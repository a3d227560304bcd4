# Adds an HTTP probe and a command probe.
{
  defaults.services.hotspare.groups.default = {
    probes = [
      {
        http = "http://127.0.0.1/who";
        interval = "200ms";
        timeout = "500ms";
        rise = 2;
        fall = 3;
      }
      {
        exec = [
          "/bin/sh"
          "-c"
          "test ! -e /run/sick && ! (test -e /run/once && mkdir /tmp/was-bad)"
        ];
        interval = "200ms";
        fall = 2;
      }
    ];
  };
}
