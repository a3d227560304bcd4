# The candidates boot without hotspare, and only alpha has the service. The specialisation `cluster` adds both.
{ lib, ... }:
let
  group.services.hotspare.groups.default = {
    modules = [ "notes.service" ];
    volumes.data = {
      backing = "/dev/vdb";
      create = true;
    };
  };
  notes = {
    users.users.notes = {
      isSystemUser = true;
      group = "notes";
    };
    users.groups.notes = { };
    systemd.services.notes = {
      wantedBy = [ "multi-user.target" ];
      preStart = "echo $HOSTNAME >> /var/lib/notes/hosts; sync /var/lib/notes/hosts";
      script = "exec sleep infinity";
      serviceConfig = {
        User = "notes";
        StateDirectory = "notes";
        StateDirectoryMode = "0700";
      };
    };
  };
  candidate = existing: added: {
    imports = existing;
    virtualisation.emptyDiskImages = [ 512 ];
    services.hotspare.enable = lib.mkOverride 60 false;
    system.switch.enable = true;
    specialisation.cluster.configuration = {
      imports = [ group ] ++ added;
      services.hotspare.enable = lib.mkForce true;
    };
  };
in
{
  nodes = {
    alpha = candidate [ notes ] [ ];
    beta = candidate [ ] [ notes ];
    witness = group;
  };
}
