complete -c hotspare-leased -l config -d 'Path of the configuration file' -r -F
complete -c hotspare-leased -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-leased -l check -d 'Validate the configuration and the node key, then exit'
complete -c hotspare-leased -s h -l help -d 'Print help (see more with \'--help\')'
