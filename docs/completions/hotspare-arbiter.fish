complete -c hotspare-arbiter -l config -d 'Configuration file; repeat to vote in several clusters' -r -F
complete -c hotspare-arbiter -l config-dir -d 'Also vote in the cluster of each *.kdl file in this directory' -r -F
complete -c hotspare-arbiter -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-arbiter -l state -d 'Directory for the registers [default: $STATE_DIRECTORY]' -r -F
complete -c hotspare-arbiter -l format-disk -d 'Test and format an empty SCSI disk as a quorum disk, and print its line for the configuration' -r -F
complete -c hotspare-arbiter -l cluster -d 'Name of the cluster that will use the formatted disk' -r
complete -c hotspare-arbiter -l test-disk -d 'Test a formatted quorum disk, and print its line for the configuration' -r -F
complete -c hotspare-arbiter -l quorum-disk -d 'Run the voter of this quorum disk instead of the node\'s own' -r
complete -c hotspare-arbiter -l check -d 'Check the configuration, key and registers, then exit'
complete -c hotspare-arbiter -l await-dismissal -d 'During a shutdown, wait until no primary needs the running arbiter'
complete -c hotspare-arbiter -s h -l help -d 'Print help (see more with \'--help\')'
