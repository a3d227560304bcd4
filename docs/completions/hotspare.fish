# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_hotspare_global_optspecs
    string join \n json h/help
end

function __fish_hotspare_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_hotspare_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_hotspare_using_subcommand
    set -l cmd (__fish_hotspare_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c hotspare -n "__fish_hotspare_needs_command" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_needs_command" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "setup" -d 'Create a cluster over ssh, or add a service to one'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "push" -d 'Apply this node\'s configuration on all nodes'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "config" -d 'List, compare and restore configuration revisions'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "voters" -d 'Show or change the voters while the cluster runs'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "rotate-key" -d 'Replace the keys of nodes while the cluster runs'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "add-node" -d 'Add a node to the cluster'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "remove-node" -d 'Remove a non-voting node from the cluster'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "replace-node" -d 'Replace a node with a new machine of the same name'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "dissolve" -d 'Dissolve the cluster and keep its services running'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "export" -d 'Return the data to this machine before hotspare is disabled'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "install" -d 'Install units and man pages after `cargo install`'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "node" -d 'Handle one request from a cluster-wide command'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "names" -d 'List the configured nodes, groups or volumes for shell completion'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "check" -d 'Validate a configuration file'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "keygen" -d 'Generate this node\'s private key and print the public key'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "status" -d 'Show the state of the cluster'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "metrics" -d 'Print metrics in OpenMetrics format'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "notify" -d 'Run a hook when the state of a group changes'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "switchover" -d 'Move a group to another node'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "stop" -d 'Stop a group on all nodes'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "start" -d 'Start a group that `hotspare stop` has stopped'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "restart" -d 'Stop a group and start it again on the same node'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "apply" -d 'Apply the configuration on this node'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "health" -d 'Show the health of this node'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "doctor" -d 'Check this node for setup problems'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "force" -d 'Recover from the permanent loss of quorum or replicas'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "volume" -d 'Manage replicated volumes'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "pause" -d 'Pause automatic failover'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "resume" -d 'Resume automatic failover'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "dismiss" -d 'Remove the warnings about unfinished commands from the status'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "out" -d 'Put a node into maintenance'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "back" -d 'Return a node from maintenance'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "what-if" -d 'Predict the effect of a failure'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "drill" -d 'Inject a fault and measure the outage'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "drift" -d 'Compare the services\' files between the candidates'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "rehearse" -d 'Run a group on each standby, then switch back'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "control-bus" -d 'Serve org.hotspare.Control1 on the system bus (hotspare-control.service)'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "keep" -d 'Activate the configuration of this boot (hotspare-keep.service)'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "converge" -d 'Apply configuration changes to the running groups (hotspare-converge.service)'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "state" -d 'Check and record the state directories of a NixOS generation'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "read-disk" -d 'Print the beginning of a disk for the start check'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "hostname" -d 'Give a group\'s services its host name (hotspare-hostname@.service)'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "reconcile" -d 'Gate the units that systemd has loaded as part of a group (hotspare-reconcile.service)'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "migrate-state" -d 'Convert this node\'s state after an upgrade (hotspare-migrate.service)'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "explain" -d 'Show values derived from the configuration'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "timeline" -d 'Show the steps and duration of a failover'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "events" -d 'Show cluster events from this node\'s journal'
complete -c hotspare -n "__fish_hotspare_needs_command" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l address -d 'Floating address of the service, for example 192.0.2.10/24' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l interface -d 'Interface for addresses outside the nodes\' subnets [default for a /32 or /128: that of the default route]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l attach -d 'Program that makes the provider deliver the addresses to the node that runs it. Without an address, it can update a DNS record' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l unit -d 'Unit to make highly available, for example nginx.service. Repeat in start order. Given the main unit of an application, the command proposes the other units and the directories' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l exclude -d 'Directory, unit or unlogged table that is not replicated, although the application seems to need it. The command refuses to leave other data behind' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l database -d 'Database that replicates its own data, for example postgresql@17-main.service. The other nodes clone the one that has data, unless they already are its replicas' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l copy-from -d 'Copy the service\'s files from this node to the other candidates, now and after each change, and align the ids' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l witness -d 'Node that only votes' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l outage-budget -d 'Longest failover time after a power cut, from 550ms to 66s [default: 2s]. Raise it for machines or networks that pause' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l name -d 'Cluster name [default: the first unit that is not a database]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l group -d 'Name of the service\'s group [default: default]. A new name adds the service to an existing cluster' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l hostname -d 'Host name that the units see on every node, for a service that ties its data to that name' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l probe -d 'Fail over if this check of the service fails: a URL, ADDRESS:PORT, or a command with an absolute path. Repeatable' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l uplink -d 'Prefer nodes on which this check of the network passes: an address to ping, or a check as for --probe. Repeatable' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l check -d 'Prefer nodes on which this unit runs, or on which a check as for --probe passes. Repeatable' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l quorum-disk -d 'With two nodes: format this empty shared SCSI disk and use it as the third voter' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l data -d 'Data directory to replicate, for example /var/lib/postgresql. Repeat it to put several on one volume' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l disk -d 'Block device or file for the replicas, on all nodes or on one [default: a file in /var/lib/hotspare-volumes]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l size -d 'Size of a new backing file, for example 20G [default: a third of the free space up to 16G, or twice the data]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l format -d 'File system of the volume' -r -f -a "ext4\t''
xfs\t''
btrfs\t''"
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l ignore-data-of -d 'Continue even if this node has data in the directory that the source lacks. That data is no longer used' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l ignore-name -d 'Continue even though this directory in the data has the host name in its name' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l strict -d 'Make writes to the database wait rather than complete on one node alone'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l adopt -d 'Take over from keepalived with its addresses, checks and scripts, and convert the DRBD resource below --data'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l all-candidates -d 'Make every node a candidate, so that none of them only votes or keeps a service of its own'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l addresses-first -d 'Add the addresses before the units start, for a service that looks for them only once'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l failback -d 'Switch back to the preferred node when it has recovered'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l manual-failover -d 'With two nodes: use no third voter, and take over from a failed primary only by a command'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l address-failover -d 'With two nodes and only addresses: fail over without a third voter. If the network splits, each half can have the addresses'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l allow-split -d 'Let such a pair have units too. If the network splits, they can run on both nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l sync -d 'Replicate every write before it returns, even if the service does not flush it. This is much slower'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l overwrite -d 'Erase disks that are not empty'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l ignore-differences -d 'Continue even if the service\'s configuration files differ between the nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l ignore-links -d 'Continue even if the directory has links to data outside it, which is not replicated'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l align-ids -d 'Give the service\'s users and groups the source\'s IDs on the other nodes, and change their files to match'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l by-hand -d 'Print manual instructions instead of using ssh'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -s v -l verbose -d 'Show every file, configuration line and step'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand setup" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand push" -l force -d 'Overwrite newer revisions, and ignore missing units, missing interfaces and blocked ports'
complete -c hotspare -n "__fish_hotspare_using_subcommand push" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand push" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand push" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand push" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and not __fish_seen_subcommand_from list diff rollback sync help" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and not __fish_seen_subcommand_from list diff rollback sync help" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and not __fish_seen_subcommand_from list diff rollback sync help" -f -a "list" -d 'List this node\'s revisions and the nodes on which they are active'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and not __fish_seen_subcommand_from list diff rollback sync help" -f -a "diff" -d 'Show the differences between two revisions'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and not __fish_seen_subcommand_from list diff rollback sync help" -f -a "rollback" -d 'Apply an earlier revision on all nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and not __fish_seen_subcommand_from list diff rollback sync help" -f -a "sync" -d 'Apply the newest revision on the nodes that have missed it'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and not __fish_seen_subcommand_from list diff rollback sync help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from list" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from diff" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from diff" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from rollback" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from rollback" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from rollback" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from rollback" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from sync" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from sync" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from sync" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from sync" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "list" -d 'List this node\'s revisions and the nodes on which they are active'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "diff" -d 'Show the differences between two revisions'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "rollback" -d 'Apply an earlier revision on all nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "sync" -d 'Apply the newest revision on the nodes that have missed it'
complete -c hotspare -n "__fish_hotspare_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand voters" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand voters" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand voters" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand voters" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand rotate-key" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand rotate-key" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand rotate-key" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand rotate-key" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand add-node" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand add-node" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand add-node" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand add-node" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand remove-node" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand remove-node" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand remove-node" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand remove-node" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand replace-node" -l copy-from -d 'Also copy the services\' files from this node, align the ids and rebuild the replicas' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand replace-node" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand replace-node" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand replace-node" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand replace-node" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand dissolve" -l keep-address -d 'Keep each service\'s addresses on its node, also after a reboot'
complete -c hotspare -n "__fish_hotspare_using_subcommand dissolve" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand dissolve" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand dissolve" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand dissolve" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand export" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand export" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand export" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand export" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand install" -l remove -d 'Uninstall. The configuration and state are kept'
complete -c hotspare -n "__fish_hotspare_using_subcommand install" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand install" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand install" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand install" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand node" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand node" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand names" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand names" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand check" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand check" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand keygen" -l out -d 'Path of the private key (mode 0600)' -r -F
complete -c hotspare -n "__fish_hotspare_using_subcommand keygen" -l force -d 'Replace an existing key'
complete -c hotspare -n "__fish_hotspare_using_subcommand keygen" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand keygen" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand keygen" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand keygen" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand status" -l wait -d 'First wait until no change is pending and the cluster is OK. Exits with status 75 if a change is still pending after this time' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand status" -s v -l verbose -d 'Also show leases, epochs, votes, locks, watchdogs, fence devices and the effect of losing this node'
complete -c hotspare -n "__fish_hotspare_using_subcommand status" -l watch -d 'Refresh every second until interrupted'
complete -c hotspare -n "__fish_hotspare_using_subcommand status" -l check -d 'Act as a Nagios or Icinga plugin, with performance data. Exits with status 3 if no daemon responds'
complete -c hotspare -n "__fish_hotspare_using_subcommand status" -l json -d 'Print JSON'
complete -c hotspare -n "__fish_hotspare_using_subcommand status" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand metrics" -l http
complete -c hotspare -n "__fish_hotspare_using_subcommand metrics" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand metrics" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand notify" -l on -d 'Events to report [default: all]' -r -f -a "moved\t''
down\t''
degraded\t''
back\t''"
complete -c hotspare -n "__fish_hotspare_using_subcommand notify" -l unit -d 'Start the oneshot unit NAME.service instead. It reads the event with EnvironmentFile=/run/hotspare-notify-%N/event.env (see hotspare-notify@NAME.service). Requires root' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand notify" -l test -d 'Run the hook once with the event "test"'
complete -c hotspare -n "__fish_hotspare_using_subcommand notify" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand notify" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand switchover" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand switchover" -l to -d 'New primary [default: this node, or the best standby if this node is primary]' -r -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand switchover" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand switchover" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand switchover" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand switchover" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand stop" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand stop" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand stop" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand stop" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand stop" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand start" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand start" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand start" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand start" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand start" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand restart" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand restart" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand restart" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand restart" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand restart" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand apply" -l file -d 'File to evaluate with --dry-run' -r -F
complete -c hotspare -n "__fish_hotspare_using_subcommand apply" -l dry-run -d 'Only show the effect. Exits with status 1 if a group would go down or lose quorum'
complete -c hotspare -n "__fish_hotspare_using_subcommand apply" -l no-reload -d 'Leave it to the caller to reload systemd and the daemons (the NixOS module)'
complete -c hotspare -n "__fish_hotspare_using_subcommand apply" -l yes -d 'Has no effect, because this command does not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand apply" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand apply" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand health" -l every -d 'Run the checks at this interval and publish the results (hotspare-health.service)' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand health" -l json -d 'Print JSON'
complete -c hotspare -n "__fish_hotspare_using_subcommand health" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand doctor" -l config -r -F
complete -c hotspare -n "__fish_hotspare_using_subcommand doctor" -l json -d 'Print JSON'
complete -c hotspare -n "__fish_hotspare_using_subcommand doctor" -l start -d 'Only check that the groups could start here, without starting them. hotspare-doctor.timer does this every 10 minutes'
complete -c hotspare -n "__fish_hotspare_using_subcommand doctor" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l lost -d 'Declare a powered-off node permanently lost. Repeat for each node' -r -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l takeover-from -d 'Take over from a powered-off primary that is pinned or has manual failover. It rejoins when it boots' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l volume -d 'Promote this node\'s outdated replica when no in-sync replica is left. Writes that it missed are lost. Applies to all volumes of the group' -r -f -a "(hotspare names volumes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l replica -d 'Promote this node\'s outdated `replica` unit of GROUP when no in-sync replica is left. Writes that it missed are lost' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l older-service -d 'Start this node\'s packages of GROUP although the lost primary had newer ones, which may have migrated the data' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l back -d 'Let a lost node rejoin after it was reinstalled. It does not vote yet' -r -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l reason -d 'Reason to record in the configuration and the journal' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l ignore-address -d 'Take over although the service address answers, for example through proxy ARP'
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l dry-run -d 'Show what would be lost without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l vote -d 'Restore this node\'s vote after it has rejoined and caught up'
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand force" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "list" -d 'List the volumes with their size, use, replicas and last backup'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "add" -d 'Move a directory to a new replicated volume'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "grow" -d 'Enlarge a volume and its file system online'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "backup" -d 'Write a crash-consistent image of a running volume'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "restore" -d 'Replace a volume\'s data with a backup image'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "remove" -d 'Remove a volume and move its data back to a local directory'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "repair" -d 'Stop a group\'s services and expose its volumes for repair'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and not __fish_seen_subcommand_from list add grow backup restore remove repair replace-disk" -a "replace-disk" -d 'Rebuild a node\'s replica on a new disk'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from list" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l group -d 'Group whose services use the directory' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l disk -d 'Block device or file for the replicas, on all nodes or on one [default: a file in /var/lib/hotspare-volumes]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l size -d 'Size of a new backing file, for example 20G [default: a third of the free space up to 16G, or twice the data]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l format -d 'File system of the volume' -r -f -a "ext4\t''
xfs\t''
btrfs\t''"
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l ignore-data-of -d 'Continue even if this node has data in the directory that the source lacks. That data is no longer used' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l ignore-name -d 'Continue even though this directory in the data has the host name in its name' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l data -d 'Data directory to replicate, for example /var/lib/postgresql. Repeat it to put several on one volume' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l sync -d 'Replicate every write before it returns, even if the service does not flush it. This is much slower'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l overwrite -d 'Erase disks that are not empty'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l ignore-differences -d 'Continue even if the service\'s configuration files differ between the nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l ignore-links -d 'Continue even if the directory has links to data outside it, which is not replicated'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l align-ids -d 'Give the service\'s users and groups the source\'s IDs on the other nodes, and change their files to match'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from add" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from grow" -l size -d 'Enlarge backing files and logical volumes to this size [default: fill the disks as they are]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from grow" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from grow" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from grow" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from grow" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from backup" -l to -d 'New file, earlier backup to replace, or - for standard output [default: the directory of the `backup` line]' -r -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from backup" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from backup" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from backup" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from backup" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from restore" -l from -d 'Image from `volume backup`, or a snapshot of a backing device' -r -F
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from restore" -l keep-in -d 'Directory for the image of the current data' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from restore" -l discard -d 'Keep no copy of the current data'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from restore" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from restore" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from restore" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from restore" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from remove" -l discard -d 'Continue without the data, and keep all candidates'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from remove" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from remove" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from remove" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from remove" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from repair" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from repair" -l done -d 'End the repair and start the services again'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from repair" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from repair" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from repair" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from repair" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from replace-disk" -l disk -d 'New block device or file [default: the configured path]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from replace-disk" -l overwrite -d 'Erase the disk if it is not empty'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from replace-disk" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from replace-disk" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from replace-disk" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand volume; and __fish_seen_subcommand_from replace-disk" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand pause" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand pause" -l pin -d 'Also keep the primaries running without quorum, for work on the network or the witness'
complete -c hotspare -n "__fish_hotspare_using_subcommand pause" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand pause" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand pause" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand pause" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand resume" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand resume" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand resume" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand resume" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand resume" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand dismiss" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand dismiss" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand dismiss" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand dismiss" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand out" -l check -d 'Change nothing; print a warning and exit with status 1 if shutting this node down would stop a service'
complete -c hotspare -n "__fish_hotspare_using_subcommand out" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand out" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand out" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand out" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand back" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand back" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand back" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand back" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -f -a "lost" -d 'These nodes lose power'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -f -a "cut-off" -d 'These nodes are partitioned from the cluster but keep running'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -f -a "stalled" -d 'The volume disks on this node stop responding'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -f -a "switchover" -d 'An operator switches this group over'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -f -a "fails" -d 'A service of this group fails permanently on the primary'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and not __fish_seen_subcommand_from lost cut-off stalled switchover fails help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from lost" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from lost" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from cut-off" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from cut-off" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from stalled" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from stalled" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from switchover" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from switchover" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from switchover" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from fails" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from fails" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from fails" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from help" -f -a "lost" -d 'These nodes lose power'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from help" -f -a "cut-off" -d 'These nodes are partitioned from the cluster but keep running'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from help" -f -a "stalled" -d 'The volume disks on this node stop responding'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from help" -f -a "switchover" -d 'An operator switches this group over'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from help" -f -a "fails" -d 'A service of this group fails permanently on the primary'
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -l client -d 'Endpoint to poll [default: the target of the group\'s probes, or its address and listening port]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -l notify -d 'Run /etc/hotspare/notify with the event "drill" if the drill fails or is refused'
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -l list -d 'List the results of the drills run from this node'
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -l json -d 'Print JSON'
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l group -d 'Only this group [default: all]' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l copy-from -d 'Make the files on the other candidates match those of NODE, and keep backups' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l every -d 'Compare the files at this interval and publish the results (hotspare-footprint.service)' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l follow -d 'With --copy-from, also add `sync-path` lines for each PATH and for the service\'s new files'
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l accept -d 'Accept the differences until a file changes again. Unreplicated data is accepted only if PATH names it'
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand drift" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand rehearse" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand rehearse" -l dry-run -d 'Show the plan without changing anything'
complete -c hotspare -n "__fish_hotspare_using_subcommand rehearse" -l yes -d 'Do not ask for confirmation'
complete -c hotspare -n "__fish_hotspare_using_subcommand rehearse" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand rehearse" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand control-bus" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand control-bus" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand keep" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand keep" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand converge" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand converge" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand state" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand state" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand read-disk" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand read-disk" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and not __fish_seen_subcommand_from serve exec help" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and not __fish_seen_subcommand_from serve exec help" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and not __fish_seen_subcommand_from serve exec help" -f -a "serve" -d 'Set the host name for the group\'s processes that ask for it'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and not __fish_seen_subcommand_from serve exec help" -f -a "exec" -d 'Take the group\'s host name and run a command'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and not __fish_seen_subcommand_from serve exec help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from serve" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from serve" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from exec" -l argv0 -d 'The second word of the command is its process name'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from exec" -l sigpipe -d 'Do not ignore SIGPIPE'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from exec" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from exec" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from help" -f -a "serve" -d 'Set the host name for the group\'s processes that ask for it'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from help" -f -a "exec" -d 'Take the group\'s host name and run a command'
complete -c hotspare -n "__fish_hotspare_using_subcommand hostname; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand reconcile" -l remove -d 'Disable the groups\' units and release their mount points, before hotspare is uninstalled'
complete -c hotspare -n "__fish_hotspare_using_subcommand reconcile" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand reconcile" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand migrate-state" -l reload -d 'Reload systemd afterwards'
complete -c hotspare -n "__fish_hotspare_using_subcommand migrate-state" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand migrate-state" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and not __fish_seen_subcommand_from timing help" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and not __fish_seen_subcommand_from timing help" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and not __fish_seen_subcommand_from timing help" -f -a "timing" -d 'Show the timeouts derived from each group\'s outage budget'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and not __fish_seen_subcommand_from timing help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and __fish_seen_subcommand_from timing" -l config -r -F
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and __fish_seen_subcommand_from timing" -l json -d 'Print JSON; after a change, it has the key `changed`'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and __fish_seen_subcommand_from timing" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and __fish_seen_subcommand_from help" -f -a "timing" -d 'Show the timeouts derived from each group\'s outage budget'
complete -c hotspare -n "__fish_hotspare_using_subcommand explain; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand timeline" -l group -d 'The same as GROUP' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand timeline" -l epoch -d 'Show the failover that started this epoch [default: the most recent one]' -r
complete -c hotspare -n "__fish_hotspare_using_subcommand timeline" -l html -d 'Also write an HTML report with a chart' -r -F
complete -c hotspare -n "__fish_hotspare_using_subcommand timeline" -l list -d 'List all failovers and switchovers. Each node records its last 100 promotions independently of the journal'
complete -c hotspare -n "__fish_hotspare_using_subcommand timeline" -l json -d 'Print JSON'
complete -c hotspare -n "__fish_hotspare_using_subcommand timeline" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c hotspare -n "__fish_hotspare_using_subcommand events" -l group -d 'Show only this group' -r -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand events" -s f -l follow -d 'Keep printing new events'
complete -c hotspare -n "__fish_hotspare_using_subcommand events" -l json -d 'Print one JSON object per line'
complete -c hotspare -n "__fish_hotspare_using_subcommand events" -s x -l explain -d 'Add an explanation to each event'
complete -c hotspare -n "__fish_hotspare_using_subcommand events" -s h -l help -d 'Print help'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "setup" -d 'Create a cluster over ssh, or add a service to one'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "push" -d 'Apply this node\'s configuration on all nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "config" -d 'List, compare and restore configuration revisions'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "voters" -d 'Show or change the voters while the cluster runs'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "rotate-key" -d 'Replace the keys of nodes while the cluster runs'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "add-node" -d 'Add a node to the cluster'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "remove-node" -d 'Remove a non-voting node from the cluster'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "replace-node" -d 'Replace a node with a new machine of the same name'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "dissolve" -d 'Dissolve the cluster and keep its services running'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "export" -d 'Return the data to this machine before hotspare is disabled'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "install" -d 'Install units and man pages after `cargo install`'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "node" -d 'Handle one request from a cluster-wide command'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "names" -d 'List the configured nodes, groups or volumes for shell completion'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "check" -d 'Validate a configuration file'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "keygen" -d 'Generate this node\'s private key and print the public key'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "status" -d 'Show the state of the cluster'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "metrics" -d 'Print metrics in OpenMetrics format'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "notify" -d 'Run a hook when the state of a group changes'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "switchover" -d 'Move a group to another node'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "stop" -d 'Stop a group on all nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "start" -d 'Start a group that `hotspare stop` has stopped'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "restart" -d 'Stop a group and start it again on the same node'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "apply" -d 'Apply the configuration on this node'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "health" -d 'Show the health of this node'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "doctor" -d 'Check this node for setup problems'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "force" -d 'Recover from the permanent loss of quorum or replicas'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "volume" -d 'Manage replicated volumes'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "pause" -d 'Pause automatic failover'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "resume" -d 'Resume automatic failover'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "dismiss" -d 'Remove the warnings about unfinished commands from the status'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "out" -d 'Put a node into maintenance'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "back" -d 'Return a node from maintenance'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "what-if" -d 'Predict the effect of a failure'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "drill" -d 'Inject a fault and measure the outage'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "drift" -d 'Compare the services\' files between the candidates'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "rehearse" -d 'Run a group on each standby, then switch back'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "control-bus" -d 'Serve org.hotspare.Control1 on the system bus (hotspare-control.service)'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "keep" -d 'Activate the configuration of this boot (hotspare-keep.service)'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "converge" -d 'Apply configuration changes to the running groups (hotspare-converge.service)'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "state" -d 'Check and record the state directories of a NixOS generation'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "read-disk" -d 'Print the beginning of a disk for the start check'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "hostname" -d 'Give a group\'s services its host name (hotspare-hostname@.service)'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "reconcile" -d 'Gate the units that systemd has loaded as part of a group (hotspare-reconcile.service)'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "migrate-state" -d 'Convert this node\'s state after an upgrade (hotspare-migrate.service)'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "explain" -d 'Show values derived from the configuration'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "timeline" -d 'Show the steps and duration of a failover'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "events" -d 'Show cluster events from this node\'s journal'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and not __fish_seen_subcommand_from setup push config voters rotate-key add-node remove-node replace-node dissolve export install node names check keygen status metrics notify switchover stop start restart apply health doctor force volume pause resume dismiss out back what-if drill drift rehearse control-bus keep converge state read-disk hostname reconcile migrate-state explain timeline events help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from config" -f -a "list" -d 'List this node\'s revisions and the nodes on which they are active'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from config" -f -a "diff" -d 'Show the differences between two revisions'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from config" -f -a "rollback" -d 'Apply an earlier revision on all nodes'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from config" -f -a "sync" -d 'Apply the newest revision on the nodes that have missed it'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "list" -d 'List the volumes with their size, use, replicas and last backup'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "add" -d 'Move a directory to a new replicated volume'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "grow" -d 'Enlarge a volume and its file system online'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "backup" -d 'Write a crash-consistent image of a running volume'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "restore" -d 'Replace a volume\'s data with a backup image'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "remove" -d 'Remove a volume and move its data back to a local directory'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "repair" -d 'Stop a group\'s services and expose its volumes for repair'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from volume" -f -a "replace-disk" -d 'Rebuild a node\'s replica on a new disk'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from what-if" -f -a "lost" -d 'These nodes lose power'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from what-if" -f -a "cut-off" -d 'These nodes are partitioned from the cluster but keep running'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from what-if" -f -a "stalled" -d 'The volume disks on this node stop responding'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from what-if" -f -a "switchover" -d 'An operator switches this group over'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from what-if" -f -a "fails" -d 'A service of this group fails permanently on the primary'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from hostname" -f -a "serve" -d 'Set the host name for the group\'s processes that ask for it'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from hostname" -f -a "exec" -d 'Take the group\'s host name and run a command'
complete -c hotspare -n "__fish_hotspare_using_subcommand help; and __fish_seen_subcommand_from explain" -f -a "timing" -d 'Show the timeouts derived from each group\'s outage budget'
complete -c hotspare -n "__fish_hotspare_using_subcommand switchover" -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand remove-node" -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand replace-node" -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand voters" -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand timeline" -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand drill" -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from lost" -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from cut-off" -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from stalled" -f -a "(hotspare names nodes 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from fails" -f -a "(hotspare names groups 2>/dev/null)"
complete -c hotspare -n "__fish_hotspare_using_subcommand what-if; and __fish_seen_subcommand_from switchover" -f -a "(hotspare names groups 2>/dev/null)"
