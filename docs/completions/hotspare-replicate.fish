# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_hotspare_replicate_global_optspecs
    string join \n config= node= h/help
end

function __fish_hotspare_replicate_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_hotspare_replicate_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_hotspare_replicate_using_subcommand
    set -l cmd (__fish_hotspare_replicate_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -l config -d 'Path of the configuration file' -r -F
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -l node -d 'Name of this node, if it differs from the host name' -r
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "create" -d 'Create this node\'s replica. Run once on every candidate, and with --first on one of them'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "run" -d 'Run the replication daemon (used by hotspare-replicate@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "serve" -d 'Expose the volume on the primary until stopped (used by hotspare-volume@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "end" -d 'Remove the block device that a killed `serve` left behind, failing its I/O (used by hotspare-volume-end@VOLUME.service). A device that is being served is not affected'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "activate" -d 'Open the volume\'s LUKS container and activate its LVM volume group (used by hotspare-volume-stack@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "cleanup" -d 'Remove stale mounts and mappings on a standby, which is not eligible until they are gone (used by hotspare-volume-cleanup@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "verify" -d 'Compare all replicas online and resync blocks that differ, after saving them. Run on the primary. Exits with status 1 if blocks differed and 75 if a replica was unavailable. hotspare-verify@VOLUME.timer runs this weekly'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "saved" -d 'List, export or discard the versions that this node saved because its replica differed from the primary'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "resize" -d 'Grow the volume to the size of its smallest replica. Run on the primary after enlarging every backing and restarting every hotspare-replicate@VOLUME.service, then grow the file system'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "stall" -d 'Suspend I/O to the local backing for a while, or until the daemon exits (used by `hotspare drill disk`)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "status" -d 'Show the replication status'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_needs_command" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l format -d 'Create a file system first. An existing one requires --destroy, unless it is an ext4 that was never used. Also creates the LUKS container and the logical volumes that the configuration declares' -r -f -a "ext4\t''
xfs\t''
btrfs\t''"
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l destroy -d 'Allow overwriting these signatures, for example "btrfs" or "gpt,LVM2_member". "last-copy" allows overwriting what may be the only up-to-date replica' -r
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l sector-size -d 'Logical sector size of the volume on all nodes. Defaults to the size that the existing data requires, or else to that of this disk' -r -f -a "512\t''
4096\t''"
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l first -d 'Keep the data on this backing and use it as the source of the initial sync'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l again -d 'Replace an existing replica. Refused if it may be the only up-to-date one'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l if-blank -d 'Do nothing if the replica exists, and refuse a backing with any other signature. --first and --format are ignored if the volume is known to have data already. Safe to run at every boot'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l yes -d 'Has no effect, because this command does not ask for confirmation'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -l json -d 'Print JSON, with the key `changed`'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand create" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand run" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand serve" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand end" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand activate" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand cleanup" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand verify" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand verify" -l yes -d 'Has no effect, because this command does not ask for confirmation'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand verify" -l json -d 'Print JSON, with the key `changed`'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand verify" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand saved" -l to -d 'Write a saved version to a new image file' -r -F
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand saved" -l number -d 'The version to write' -r
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand saved" -l discard -d 'Accept the primary\'s data and delete all saved versions'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand saved" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand saved" -l yes -d 'Has no effect, because this command does not ask for confirmation'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand saved" -l json -d 'Print JSON, with the key `changed`'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand saved" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand resize" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand resize" -l yes -d 'Has no effect, because this command does not ask for confirmation'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand resize" -l json -d 'Print JSON, with the key `changed`'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand resize" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand stall" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand status" -l json -d 'Print JSON'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand status" -s h -l help -d 'Print help'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "create" -d 'Create this node\'s replica. Run once on every candidate, and with --first on one of them'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "run" -d 'Run the replication daemon (used by hotspare-replicate@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "serve" -d 'Expose the volume on the primary until stopped (used by hotspare-volume@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "end" -d 'Remove the block device that a killed `serve` left behind, failing its I/O (used by hotspare-volume-end@VOLUME.service). A device that is being served is not affected'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "activate" -d 'Open the volume\'s LUKS container and activate its LVM volume group (used by hotspare-volume-stack@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "cleanup" -d 'Remove stale mounts and mappings on a standby, which is not eligible until they are gone (used by hotspare-volume-cleanup@VOLUME.service)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "verify" -d 'Compare all replicas online and resync blocks that differ, after saving them. Run on the primary. Exits with status 1 if blocks differed and 75 if a replica was unavailable. hotspare-verify@VOLUME.timer runs this weekly'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "saved" -d 'List, export or discard the versions that this node saved because its replica differed from the primary'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "resize" -d 'Grow the volume to the size of its smallest replica. Run on the primary after enlarging every backing and restarting every hotspare-replicate@VOLUME.service, then grow the file system'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "stall" -d 'Suspend I/O to the local backing for a while, or until the daemon exits (used by `hotspare drill disk`)'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "status" -d 'Show the replication status'
complete -c hotspare-replicate -n "__fish_hotspare_replicate_using_subcommand help; and not __fish_seen_subcommand_from create run serve end activate cleanup verify saved resize stall status help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
