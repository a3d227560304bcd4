complete -c vip-claim -s i -l interface -d 'Interface to add the address to' -r
complete -c vip-claim -l also -d 'Additional address, as ADDRESS/PREFIX@INTERFACE. With a UNIT= prefix, its messages are logged under that unit' -r
complete -c vip-claim -l route -d 'Route that exists while the address is held, as "NETWORK [via ADDRESS] [metric NUMBER]". For an additional address, prefix it with ADDRESS/PREFIX@INTERFACE=' -r
complete -c vip-claim -l group -d 'Hold the address only while this node holds the lease of GROUP' -r
complete -c vip-claim -l lifetime -d 'Lifetime of the address in the kernel [default: 3, or derived from the lease]' -r
complete -c vip-claim -l when -d 'Prepare, then wait for FILE to exist before adding the address' -r -F
complete -c vip-claim -l interval -d 'Time between two successful runs of the attach program. It is at most 5 s in the first two minutes' -r
complete -c vip-claim -l timeout -d 'Time after which the attach program is killed' -r
complete -c vip-claim -l attach -d 'Instead of adding the address, run a program that makes the network deliver it to this node. The program is retried until it succeeds, and then repeated. It needs no address. This option must come last' -r
complete -c vip-claim -l takeover -d 'Probe or announce the addresses for an address pair (cluster-takeover.service)'
complete -c vip-claim -l no-probe -d 'Skip duplicate address detection'
complete -c vip-claim -l once -d 'Add and announce the address, then exit. The kernel removes it when its lifetime expires'
complete -c vip-claim -s h -l help -d 'Print help (see more with \'--help\')'
