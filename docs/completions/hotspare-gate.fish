complete -c hotspare-gate -l slice -d 'The slice that the group\'s services run in [default: cluster-GROUP.slice]' -r
complete -c hotspare-gate -l address -d 'An address of the group, as ADDRESS/PREFIX@INTERFACE; may be repeated' -r
complete -c hotspare-gate -l replica -d 'The group\'s replica unit, which is killed with the group and then restarted' -r
complete -c hotspare-gate -l protect -d 'For `premount`: the mount point to write-protect' -r -F
complete -c hotspare-gate -l source -d 'For `premount`: the directory on the volume that is mounted there' -r
complete -c hotspare-gate -l device -d 'For `premount`: the device to check' -r -F
complete -c hotspare-gate -l fs-type -d 'For `premount`: the type of its file system' -r
complete -c hotspare-gate -l mount -d 'For `mounts`: a mount point and the device that it must show; may be repeated' -r
complete -c hotspare-gate -l watch -d 'For `writeback`: the mount point' -r -F
complete -c hotspare-gate -l timer -d 'For `timers`: a timer unit of the group; may be repeated' -r
complete -c hotspare-gate -l act -d 'The action to perform' -r -f -a "guard\t'Open the gate and enforce the lease (ExecStart=)'
backstop\t'Kill the groups whose gates have missed their deadline (hotspare-backstop.service)'
prove\t'Kill remaining processes and record that the group has stopped (ExecStopPost=)'
refresh\t'Regenerate all units from the active configuration (hotspare-refresh.service)'
reset\t'Clear the failed state of the units that a lost lease has stopped'
strays\t'Stop a group\'s units on a standby, or move them into its slice on the primary (hotspare-strays.service)'
up\t'Report that the group has started'
give-up\t'Report that a unit of the group has failed permanently'
seal\t'Prevent new cgroups in the slice while the gate is closed (hotspare-seal@.service)'
premount\t'Write-protect a mount point and check its file system (hotspare-fsck@.service)'
mounts\t'Fail if a mount point shows another file system (hotspare-mounts@.service)'
writeback\t'Write closed files to the storage at once (hotspare-writeback@.service)'
unprotect\t'Make the unmounted mount points writable for a package operation'
protect\t'Write-protect them again'
timers\t'Tell systemd when the group\'s timers last ran on another node (hotspare-timers@.service)'
await-proof\t'Wait until the stop proof after a lost lease is complete (ExecStop= of cluster-up.service)'
demote\t'Stop the replica unit cleanly before a switchover (ExecStop= of cluster-demote.service)'
enter\t'Start the standby role until one of the roles is active (hotspare-enter.service)'
leave\t'Release the groups that need a daemon which is being stopped (its ExecStop=)'"
complete -c hotspare-gate -l encrypted -d 'For `writeback`: the file system is encrypted, so its files must not be copied to the local disk'
complete -c hotspare-gate -s h -l help -d 'Print help (see more with \'--help\')'
