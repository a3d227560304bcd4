# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_hotspare_database_global_optspecs
    string join \n h/help
end

function __fish_hotspare_database_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_hotspare_database_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_hotspare_database_using_subcommand
    set -l cmd (__fish_hotspare_database_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "prepare" -d 'Make the next start of the database read-only (ExecStartPre= of the replica unit)'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "quiesce" -d 'End the commits of a MariaDB primary before it is stopped (ExecStop= of the replica unit)'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "promote" -d 'Promote the database and maintain the in-sync set (cluster-promote.service)'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "follow" -d 'Replicate from the primary, and rewind or clone when necessary (cluster-follow.service)'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "tunnel" -d 'Encrypt the connections between servers that have no TLS (hotspare-tunnel@.service)'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "inspect" -d 'Print, as JSON, what `hotspare setup` needs to know about the database of UNIT'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "release" -d 'Restart the database of UNIT as a writable, standalone server'
complete -c hotspare-database -n "__fish_hotspare_database_needs_command" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand prepare" -s h -l help -d 'Print help'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand quiesce" -s h -l help -d 'Print help'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand promote" -s h -l help -d 'Print help'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand follow" -s h -l help -d 'Print help'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand tunnel" -s h -l help -d 'Print help'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand inspect" -s h -l help -d 'Print help'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand release" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "prepare" -d 'Make the next start of the database read-only (ExecStartPre= of the replica unit)'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "quiesce" -d 'End the commits of a MariaDB primary before it is stopped (ExecStop= of the replica unit)'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "promote" -d 'Promote the database and maintain the in-sync set (cluster-promote.service)'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "follow" -d 'Replicate from the primary, and rewind or clone when necessary (cluster-follow.service)'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "tunnel" -d 'Encrypt the connections between servers that have no TLS (hotspare-tunnel@.service)'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "inspect" -d 'Print, as JSON, what `hotspare setup` needs to know about the database of UNIT'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "release" -d 'Restart the database of UNIT as a writable, standalone server'
complete -c hotspare-database -n "__fish_hotspare_database_using_subcommand help; and not __fish_seen_subcommand_from prepare quiesce promote follow tunnel inspect release help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
