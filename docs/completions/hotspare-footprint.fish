complete -c hotspare-footprint -l every -d 'Time between two comparisons' -r
complete -c hotspare-footprint -l install -d 'Install the files that have arrived for this group (hotspare-files@.service)' -r
complete -c hotspare-footprint -s h -l help -d 'Print help (see more with \'--help\')'
