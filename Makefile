# `make demo` and `make test` need only a Debian machine with root and Rust; each installs what it lacks.
.PHONY: compile machines alltools checktools demotools unittools labtools vmtools nixtools prooftools help help-all demo test test-ci test-all smoke smoke-machines unit nix sim sim-volume faults mutants fuzz proof model soak torture torture-disk torture-db lab matrix matrix-slice vm bench bench-volume bench-patroni bench-pgbench bench-commands check fix build install uninstall deb lintian tools book witness dist
SHELL := bash
# `su` and `sudo env` keep the PATH of the user, and tools.sh installs crates for root.
export PATH := $(PATH):/usr/sbin:/sbin:$(or $(CARGO_HOME),$(HOME)/.cargo)/bin
PREFIX ?= /usr
SIM_BUILD = sim
TABLE = --table
SLICE = --faults switchover,power-cut,dead-port,extra nginx haproxy controls
# These need only the Debian tree of the demo.
SMOKE = power-cut cut-off switchover crash-loop volume-added
STEPS = env -u NAME -u SEED -u PROFILE -u HOTSPARE_LAB -u NIXOS -u UPDATE .ci/steps
describe = printf '\n%s\n' '$1'; for target in $2; do sed -nE "s/^($$target): .*\#\#/  \1\t/p" Makefile; done | expand -t 18

help:    ## List the everyday targets
	@$(call describe,Everyday,demo test check fix unit lab)
	@$(call describe,Building and installing,build install uninstall deb dist book)
	@$(call describe,Help,help help-all)
help-all: help ## Also list the targets for further tests, proofs and benchmarks
	@$(call describe,More tools,tools witness)
	@$(call describe,More tests,test-ci test-all smoke nix lintian vm matrix matrix-slice soak torture torture-disk torture-db)
	@$(call describe,Protocol verification,sim sim-volume faults proof model mutants fuzz)
	@$(call describe,Benchmarks,bench bench-volume bench-patroni bench-pgbench bench-commands)
# These targets share one build, which is quicker without the data for later incremental builds.
demo test test-ci smoke: export BUILD_PROFILE ?= dev
demo test test-ci smoke: export CARGO_INCREMENTAL ?= 0
demo: demotools ## Show a failover on three nodes; SHELL_IN=alpha opens a shell instead
	@vm-tests/run --demo $(if $(SHELL_IN),--shell $(SHELL_IN))
test-ci: TIME = 60
test test-ci: QUICK = 1
test test-ci: SIM_BUILD = dev
# Steps that depend on timing run alone.
test: demotools ## Run the unit tests, short simulations and real failovers; TIME=60 adds `make sim`
	@$(STEPS) 'compile & unittools, smoke-machines' 'unit UNIT_TESTS=quick' \
		$(if $(TIME),'sim SIM_BUILD=$(SIM_BUILD) TIME=$(TIME)') \
		$(if $(filter 0,$(QUICK)),'lab QUICK=0',smoke)
test-ci: ## Run what CI runs after `make test`: linters, Nix checks, long simulations, all quick scenarios and a slice of the matrix
	@vm-tests/tools.sh lab lintian
	@$(STEPS) 'compile, lintian COMPILED=1 & alltools' 'check & nix COMPILED=1 & machines QUICK=$(QUICK)' 'unit UNIT_TESTS=long' \
		'sim SIM_BUILD=$(SIM_BUILD) TIME=$(TIME)' 'lab QUICK=$(QUICK)' matrix-slice
test-all: $(if $(filter 0,$(LIMIT)),,labtools) ## Run or resume all scenarios, the matrix, proof and faults: LIMIT=60 (minutes) RECORD=FILE NAME=proof
	@python3 -B vm-tests/driver/full_run.py \
		$(addprefix --minutes=,$(LIMIT)) $(if $(RECORD),--record='$(RECORD)') $(NAME)
smoke: demotools ## Run the scenarios of `make test`
	vm-tests/run --demo-tree --labs 2 $(SMOKE)
smoke-machines: demotools
	vm-tests/run --demo-tree --prepare $(SMOKE)
compile:
	cargo test --workspace --no-run
	cargo build --profile $(or $(BUILD_PROFILE),dev) --workspace --bins --example 'lab-*'
machines: labtools
	vm-tests/run --prepare $(if $(filter-out 0,$(QUICK)),--quick) $(NAME)
	vm-tests/run --matrix --prepare $(SLICE)
unit: export CARGO_TARGET_$(shell uname -m | tr a-z A-Z)_UNKNOWN_LINUX_GNU_RUNNER = $(CURDIR)/.ci/isolate
unit: unittools  ## Run unit, golden-file and command-line tests; UNIT_TESTS=quick or long selects a part
	cargo nextest run --workspace $(addprefix --profile=,$(UNIT_TESTS))
ifneq ($(UNIT_TESTS),quick)
	python3 -B vm-tests/driver/test_preparation.py
	python3 -B vm-tests/driver/test_machine.py
	python3 -B vm-tests/driver/test_matrix.py
	python3 -B vm-tests/driver/test_full_run.py
endif
nix: export BUILD_PROFILE ?= dev
nix: nixtools ## Check the NixOS module and build the Nix package (NIXPKGS=DIR also evaluates it with a nixpkgs checkout)
	@tests/nixos/check $(if $(COMPILED),--no-compile)
sim:     ## Run the simulators for TIME=180 seconds, or trace one run with SEED=7 PROFILE=heavy-loss
	cargo run -q --profile $(SIM_BUILD) --example hotspare-sim -- $(if $(SEED),--seed $(SEED),--seconds $(or $(TIME),180)) $(if $(PROFILE),--profile $(PROFILE))
	$(if $(SEED)$(PROFILE),,@$(MAKE) --no-print-directory sim-volume SIM_BUILD=$(SIM_BUILD) TIME=$$(( $(or $(TIME),180) / 4 )))
sim-volume: ## Run only the volume simulator: TIME=45, or SEED=7 PROFILE=storm
	cargo run -q --profile $(SIM_BUILD) --example hotspare-volume-sim -- $(if $(SEED),--seed $(SEED),--seconds $(or $(TIME),45)) $(if $(PROFILE),--profile $(PROFILE))
faults:  ## Disable each protocol rule and check that the simulators detect it; FAULT=NoQuarantine selects one
	$(if $(FAULT),,cargo test -q -p hotspare-core --features faults --target-dir target/faults --lib)
	cargo run -q --profile sim -p hotspare-tests --features faults --target-dir target/faults --example hotspare-sim -- --faults $(or $(FAULT),--table tests/faults.md) $(if $(FAULT),$(if $(PROFILE),--profile $(PROFILE)))
	cargo run -q --profile sim -p hotspare-volume-sim --features faults --target-dir target/faults --example hotspare-volume-sim -- --faults --table tests/faults-volume.md
	$(if $(FAULT),,SEEDS=1000 cargo test -q -p hotspare-leased -p hotspare-converge --lib simulator -- --include-ignored --nocapture)
mutants: unittools  ## Run mutation tests on the core (takes hours); SHARD=0/8 runs one eighth
	command -v cargo-mutants >/dev/null || cargo install -q --locked cargo-mutants
	cargo mutants -p hotspare-core --test-package hotspare-core,hotspare-tests --timeout 300 --output target $(if $(SHARD),--shard $(SHARD))
fuzz:    ## Fuzz the parsers: TIME=600 TARGET=wire; needs cargo-fuzz and a nightly compiler
	cp tests/fuzz/manifest.toml tests/fuzz/Cargo.toml
	for target in $(or $(TARGET),wire volume session register kdl control files); do mkdir -p target/fuzz/$$target && \
	cargo +nightly fuzz run --fuzz-dir tests/fuzz -s none $$target target/fuzz/$$target tests/fuzz/corpus/$$target -- \
	-max_total_time=$(or $(TIME),600) -rss_limit_mb=2048 -malloc_limit_mb=64 || exit 1; done
lab: export BUILD_PROFILE ?= $(if $(filter-out bench-% vm-%,$(NAME)),dev,release)
lab: labtools  ## Run scenarios in containers: NAME=power-cut selects one, RUNS=20 repeats, QUICK=1 skips slow ones
	vm-tests/run $(if $(LABS),--labs $(LABS)) $(if $(filter-out 0,$(QUICK)),--quick) $(if $(RUNS),--runs $(RUNS)) $(NAME)
matrix: vmtools ## Run the workloads through their faults and update docs/matrix.md: NAME="nginx dns" FAULTS=freeze,reboot LABS=2
	vm-tests/run --matrix $(TABLE) $(if $(FAULTS),--faults $(FAULTS)) $(if $(LABS),--labs $(LABS)) $(NAME)
matrix-slice: labtools ## Run a short selection of the matrix
	vm-tests/run --matrix $(SLICE)
soak: labtools ## Run everyday events on one long-lived cluster: EVENTS=100 SEED=7
	EVENTS=$(or $(EVENTS),100) SEED=$(or $(SEED),$$RANDOM) vm-tests/run soak
torture: labtools  ## Inject random faults into a container cluster: MINUTES=30 SEED=7
	vm-tests/run --torture $(or $(MINUTES),30) $(if $(SEED),--seed $(SEED))
torture-disk: vmtools ## Inject power failures and disk restores under random writes: MINUTES=60 SEED=7
	MINUTES=$(or $(MINUTES),60) SEED=$(SEED) FAULT=$(FAULT) vm-tests/run vm-torture
torture-db: vmtools ## Inject random faults into replicated databases in virtual machines: MINUTES=30 SEED=7 NAME=mariadb
	MINUTES=$(or $(MINUTES),30) SEED=$(SEED) vm-tests/run $(patsubst %,vm-%-random,$(or $(NAME),postgresql mariadb valkey))
bench: labtools  ## Compare failover times with keepalived on an idle machine: RUNS=20, PART=address or stall
	vm-tests/run --bench $(PART) --runs $(or $(RUNS),20)
bench-volume: vmtools ## Compare volumes with DRBD 8.4 and QEMU, and time their takeover, on an idle machine: RUNS=5
	SAMPLES=$(RUNS) vm-tests/run bench-volume bench-volume-ublk bench-volume-latency bench-volume-sync bench-volume-host bench-volume-disks bench-volume-cloud bench-volume-spread bench-volume-size bench-resync bench-backup bench-takeover bench-takeover-vm
	for disk in low-iops host; do SAMPLES=$(RUNS) DISK=$$disk vm-tests/run bench-volume-disks || exit; done
	for disk in cloud low-iops; do SAMPLES=$(RUNS) DISK=$$disk GIB=2 SLOWER=5 vm-tests/run bench-volume-disks || exit; done
bench-patroni: labtools ## Compare PostgreSQL failover with Patroni on an idle machine: RUNS=5
	SAMPLES=$(RUNS) vm-tests/run bench-patroni
bench-pgbench: labtools ## Compare pgbench with plain synchronous replication on an idle machine: RUNS=40 TIME=2
	SAMPLES=$(RUNS) TIME=$(TIME) vm-tests/run bench-pgbench
bench-commands: labtools nixtools ## Time the daily commands on a small cluster and on one ten times as large: RUNS=3
	for scale in 1 10; do SAMPLES=$(RUNS) SCALE=$$scale vm-tests/run bench-commands || exit; done
	tests/nixos/check --only timing
proof: prooftools ## Prove the protocol and replay SEEDS=3 simulator runs against it: PART=replay, SPEC=pin, WITHOUT=V1b
	cargo build -q --workspace --example hotspare-sim
	tests/proof/run --simulator $(or $(CARGO_TARGET_DIR),target)/debug/examples/hotspare-sim \
		$(addprefix --part=,$(PART)) $(addprefix --spec=,$(SPEC)) $(addprefix --seeds=,$(SEEDS)) $(addprefix --without=,$(WITHOUT))
model:   ## Model-check the recovery of a lost register
	cargo run -q --profile sim -p hotspare-model --example hotspare-model
vm: vmtools ## Run scenarios in virtual machines: NAME=vm-database RUNS=20; KERNEL=release emulates Debian's kernel
	vm-tests/run --vm $(if $(RUNS),--runs $(RUNS)) $(NAME)
check: checktools  ## Check formatting, lints, types, conventions and licences
	cargo fmt --all --check
	cargo clippy -q --workspace --all-targets -- -D warnings
	vm-tests/lint.sh
	cargo xtask tidy
	cargo deny --log-level error check licenses bans sources
fix:     ## Format the code and regenerate man pages and completions
	cargo fmt --all
	cargo xtask docs
book:    ## Build the manual as a searchable site in target/book, and check its links
	@vm-tests/tools.sh book
	python3 xtask/book.py
build:   ## Build the release binaries
	@# The same selection as in vm-tests/run, so that cargo resolves the same features and shares the build.
	cargo build --release --workspace --bins --example 'lab-*'
tools:   ## Install the tools that the other targets need on Debian
	@vm-tests/tools.sh
alltools:
	@vm-tests/tools.sh check unit nix lab
checktools demotools unittools labtools nixtools prooftools vmtools:
	@vm-tests/tools.sh $(@:tools=)
install: ## Install: DESTDIR=... COMPONENTS="core monitor fence volumes databases scripts cockpit"
	@[ -n "$(DESTDIR)" ] || [ $(abspath $(PREFIX)) = /usr ] || grep -qsF $(abspath $(PREFIX))/bin $(or $(CARGO_TARGET_DIR),target)/release/hotspare-generator || \
		{ echo "cannot install in $(PREFIX): the generated units would not find the programs there; omit PREFIX" >&2; exit 64; }
	@DESTDIR=$(DESTDIR) packaging/check-upgrade.sh
	@PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) FROM=$(or $(CARGO_TARGET_DIR),target)/release $(if $(COMPONENTS),COMPONENTS="$(COMPONENTS)") packaging/install.sh
	@[ -n "$(DESTDIR)" ] || [ ! -d /run/systemd/system ] || $(PREFIX)/bin/hotspare migrate-state
uninstall: ## Remove installed files, but keep configuration and state
	@PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) packaging/uninstall.sh
deb: build ## Build Debian packages in target/deb
	@FROM=$(or $(CARGO_TARGET_DIR),target)/release packaging/deb/build.sh
witness: ## Build the static witness in target/witness: ARCH="x86_64 aarch64"
	@packaging/witness.sh $(or $(ARCH),x86_64 aarch64)
dist: deb witness ## Build a release in target/dist: the packages, the static witnesses and their checksums
	@packaging/dist.sh $(or $(ARCH),x86_64 aarch64)
lintian: $(if $(COMPILED),,deb) ## Check the Debian packages with lintian
	@vm-tests/tools.sh lintian
	$(if $(COMPILED),@OUT=target/deb-dev COMPRESS=gzip FROM=$(or $(CARGO_TARGET_DIR),target)/debug packaging/deb/build.sh >/dev/null)
	@lintian --allow-root --fail-on error,warning target/deb$(if $(COMPILED),-dev)/*.deb
