# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_hotspare_probe_global_optspecs
    string join \n interval= timeout= rise= fall= group= uplink check= once h/help
end

function __fish_hotspare_probe_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_hotspare_probe_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_hotspare_probe_using_subcommand
    set -l cmd (__fish_hotspare_probe_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l interval -d 'Time between the starts of two checks' -r
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l timeout -d 'Time after which a check counts as failed' -r
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l rise -d 'Consecutive successes required to become healthy' -r
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l fall -d 'Consecutive failures required to become unhealthy' -r
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l group -d 'Group that the check belongs to' -r
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l check -d 'Run as the group\'s Nth `check` and report the results to hotspare-leased' -r
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l uplink -d 'Run as an uplink check: report the result to hotspare-leased instead of exiting on failure'
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -l once -d 'Check once, and exit with status 0 on success or 1 on failure'
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -f -a "ping" -d 'Send an ICMP echo request and expect a reply (requires CAP_NET_RAW)'
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -f -a "http" -d 'Send an HTTP or HTTPS GET request and expect a status from 200 to 399'
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -f -a "tcp" -d 'Open a TCP connection'
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -f -a "exec" -d 'Run a program and expect exit status 0. On timeout, it is killed along with its children'
complete -c hotspare-probe -n "__fish_hotspare_probe_needs_command" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand ping" -s h -l help -d 'Print help'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand http" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand tcp" -s h -l help -d 'Print help'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand exec" -s h -l help -d 'Print help'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand help; and not __fish_seen_subcommand_from ping http tcp exec help" -f -a "ping" -d 'Send an ICMP echo request and expect a reply (requires CAP_NET_RAW)'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand help; and not __fish_seen_subcommand_from ping http tcp exec help" -f -a "http" -d 'Send an HTTP or HTTPS GET request and expect a status from 200 to 399'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand help; and not __fish_seen_subcommand_from ping http tcp exec help" -f -a "tcp" -d 'Open a TCP connection'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand help; and not __fish_seen_subcommand_from ping http tcp exec help" -f -a "exec" -d 'Run a program and expect exit status 0. On timeout, it is killed along with its children'
complete -c hotspare-probe -n "__fish_hotspare_probe_using_subcommand help; and not __fish_seen_subcommand_from ping http tcp exec help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
