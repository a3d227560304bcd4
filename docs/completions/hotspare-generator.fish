complete -c hotspare-generator -l config -d 'Configuration file' -r -F
complete -c hotspare-generator -l node -d 'Name of this node in the configuration [default: found by host name or key]' -r
complete -c hotspare-generator -l active -d 'Directory in which the gates save the configuration of running groups' -r -F
complete -c hotspare-generator -s h -l help -d 'Print help (see more with \'--help\')'
