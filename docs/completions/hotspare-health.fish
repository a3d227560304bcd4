complete -c hotspare-health -l every -d 'Time between two rounds of checks' -r
complete -c hotspare-health -s h -l help -d 'Print help (see more with \'--help\')'
