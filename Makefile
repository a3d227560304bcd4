# The menu. `make demo` and `make test` need nothing but a Debian machine with root and Rust; each installs what it lacks.
.PHONY: labtools vmtools nixtools help demo test unit nix sim simvolume faults mutants fuzz model torture torturedisk lab vm bench benchvolume check fix build install uninstall deb tools
SHELL := /bin/bash
PREFIX ?= /usr

help:    ## this list
	@grep -hE '^[a-z]+: .*##' $(MAKEFILE_LIST) | sed -E 's/:.*##/\t/' | expand -t 12
demo: labtools  ## watch three nodes lose one: `make demo`, `make demo SHELL_IN=alpha` leaves it up with a prompt
	@vm-tests/run --demo $(if $(SHELL_IN),--shell $(SHELL_IN))
test: TIME = 60
test: QUICK = 1
test: check unit nix sim lab  ## everything that CI runs (make vm takes too long for that)
unit: tools  ## unit, golden and command-line tests
	cargo nextest run --workspace
nix: nixtools ## the .nix files: syntax, format, dead code; module, tests and flake evaluated (NIXPKGS_LIB=FOLDER: by nixpkgs' lib); BUILD=1: and the package built
	@tests/nixos/check $(if $(BUILD),--build)
sim:     ## the simulators: TIME=180 (seconds, and a quarter of it for volumes), or SEED=7 PROFILE=heavy-loss for the story of one run
	cargo run -q --profile sim -p hotspare-tests --example hotspare-sim -- $(if $(SEED),--seed $(SEED),--seconds $(or $(TIME),180)) $(if $(PROFILE),--profile $(PROFILE))
	$(if $(SEED)$(PROFILE),,@$(MAKE) --no-print-directory simvolume TIME=$$(( $(or $(TIME),180) / 4 )))
simvolume: ## the simulator of volumes alone: TIME=45, or SEED=7 PROFILE=storm
	cargo run -q --profile sim -p hotspare-volume-sim --example hotspare-volume-sim -- $(if $(SEED),--seed $(SEED),--seconds $(or $(TIME),45)) $(if $(PROFILE),--profile $(PROFILE))
faults:  ## takes the rules out one at a time: does the simulator notice? FAULT=NoQuarantine for one; writes tests/faults.md
	cargo run -q --profile sim -p hotspare-tests --features faults --target-dir target/faults --example hotspare-sim -- --faults $(or $(FAULT),--table tests/faults.md)
	cargo run -q --profile sim -p hotspare-volume-sim --features faults --target-dir target/faults --example hotspare-volume-sim -- --faults --table tests/faults-volume.md
mutants: tools  ## changes the rules line by line: does a test or the simulator notice? Hours; SHARD=0/8 for an eighth
	command -v cargo-mutants >/dev/null || cargo install -q --locked cargo-mutants
	cargo mutants -p hotspare-core --test-package hotspare-core,hotspare-tests --timeout 300 --output target $(if $(SHARD),--shard $(SHARD))
fuzz:    ## TIME=600 (seconds for each target), TARGET=wire; needs cargo-fuzz and a nightly compiler
	cp tests/fuzz/manifest.toml tests/fuzz/Cargo.toml
	for target in $(or $(TARGET),wire volume session register kdl control); do mkdir -p target/fuzz/$$target && \
	cargo +nightly fuzz run --fuzz-dir tests/fuzz -s none $$target target/fuzz/$$target tests/fuzz/corpus/$$target -- \
	-max_total_time=$(or $(TIME),600) -rss_limit_mb=2048 -malloc_limit_mb=64 || exit 1; done
lab: labtools  ## all scenarios on real systemd; NAME=power-cut for one, RUNS=20 for many, QUICK=1 without the slowest
	vm-tests/run $(if $(QUICK),--quick) $(if $(RUNS),--runs $(RUNS)) $(NAME)
torture: labtools  ## random faults on the nspawn cluster: MINUTES=30 SEED=7
	vm-tests/run --torture $(or $(MINUTES),30) $(if $(SEED),--seed $(SEED))
torturedisk: vmtools ## random writes, power cuts and restored disks on block devices of machines with kernels of their own: MINUTES=60 SEED=7
	MINUTES=$(or $(MINUTES),60) SEED=$(SEED) FAULT=$(FAULT) vm-tests/run vm-torture
bench: labtools  ## outages seen by a client, next to keepalived in the same run, on a quiet machine: RUNS=20
	vm-tests/run --bench --runs $(or $(RUNS),20)
benchvolume: vmtools ## a volume beside a resync, next to QEMU's storage daemon here, and next to DRBD 8.4 on the same two virtual machines: ratios
	vm-tests/run bench-volume-host bench-resync bench-volume
model:   ## every state of register, lease, parking, hand-over and of the copies at small bounds
	cargo run -q --profile sim -p hotspare-model --example hotspare-model
vm: vmtools ## scenarios on machines with kernels of their own: NAME=vm-database for one, RUNS=20 for many; KERNEL=release: Debian's, emulated
	vm-tests/run --vm $(if $(RUNS),--runs $(RUNS)) $(NAME)
check: tools  ## reads only: format, lints, tidy, licences
	cargo fmt --all --check
	cargo clippy -q --workspace --all-targets -- -D warnings
	cargo xtask tidy
	cargo deny --log-level error check licenses bans sources
fix:     ## writes: format, man pages, completions
	cargo fmt --all
	cargo xtask docs
build:   ## release binaries
	cargo build --release --workspace
tools:   ## what the other targets need on Debian
	@vm-tests/tools.sh
labtools:
	@vm-tests/tools.sh lab
nixtools:
	@vm-tests/tools.sh nix
vmtools:
	@vm-tests/tools.sh vm
install: ## DESTDIR=... PREFIX=/usr COMPONENTS="core monitor fence volumes scripts cockpit"
	@PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) FROM=$(or $(CARGO_TARGET_DIR),target)/release $(if $(COMPONENTS),COMPONENTS="$(COMPONENTS)") packaging/install.sh
uninstall: ## takes away what `make install` has put there; configuration and state stay
	@PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) packaging/uninstall.sh
deb: build ## Debian packages, one for each component, in target/deb
	@FROM=$(or $(CARGO_TARGET_DIR),target)/release packaging/deb/build.sh
