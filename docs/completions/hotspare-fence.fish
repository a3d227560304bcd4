# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_hotspare_fence_global_optspecs
    string join \n config= node= h/help
end

function __fish_hotspare_fence_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_hotspare_fence_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_hotspare_fence_using_subcommand
    set -l cmd (__fish_hotspare_fence_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "off" -d 'Power off a node'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "on" -d 'Power on a node through all of its fence devices'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "reboot" -d 'Power off a node, verify that it is off, and power it on'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "confirm" -d 'Confirm manually that a node is off'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "status" -d 'Show the power state of all nodes, or of one'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "list" -d 'List the configured fence devices without contacting them'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "test" -d 'Test the fence devices without powering anything off'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "claim" -d 'Reserve a shared disk for this node'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "free" -d 'Check whether this node could reserve a shared disk'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "swallow" -d 'Reset this node in response to a poison pill (used by hotspare-pill.service)'
complete -c hotspare-fence -n "__fish_hotspare_fence_needs_command" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand off" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand off" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand off" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand on" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand on" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand on" -s h -l help -d 'Print help'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand reboot" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand reboot" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand reboot" -s h -l help -d 'Print help'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand confirm" -l reason -d 'How you verified it; recorded in the journal' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand confirm" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand confirm" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand confirm" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand status" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand status" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand status" -s h -l help -d 'Print help'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand list" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand list" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand list" -s h -l help -d 'Print help'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand test" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand test" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand test" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand claim" -l group -d 'Proceed only while this node holds the group\'s lease. Without this option, you must ensure that no other node is using the disk' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand claim" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand claim" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand claim" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand free" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand free" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand free" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand swallow" -l config -d 'Configuration file' -r -F
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand swallow" -l node -d 'Name of this node in the configuration [default: the host name]' -r
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand swallow" -s h -l help -d 'Print help'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "off" -d 'Power off a node'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "on" -d 'Power on a node through all of its fence devices'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "reboot" -d 'Power off a node, verify that it is off, and power it on'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "confirm" -d 'Confirm manually that a node is off'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "status" -d 'Show the power state of all nodes, or of one'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "list" -d 'List the configured fence devices without contacting them'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "test" -d 'Test the fence devices without powering anything off'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "claim" -d 'Reserve a shared disk for this node'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "free" -d 'Check whether this node could reserve a shared disk'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "swallow" -d 'Reset this node in response to a poison pill (used by hotspare-pill.service)'
complete -c hotspare-fence -n "__fish_hotspare_fence_using_subcommand help; and not __fish_seen_subcommand_from off on reboot confirm status list test claim free swallow help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
