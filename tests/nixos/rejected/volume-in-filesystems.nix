# Expected error: both mount /srv/data
{ fileSystems."/srv/data".device = "/dev/sda1"; }
