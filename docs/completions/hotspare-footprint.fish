complete -c hotspare-footprint -l every -d 'Time between two comparisons' -r
complete -c hotspare-footprint -l install -d 'Settle an unfinished change of this group\'s files (hotspare-files@.service)' -r
complete -c hotspare-footprint -l job -d 'Run the installer\'s job on standard input'
complete -c hotspare-footprint -s h -l help -d 'Print help (see more with \'--help\')'
