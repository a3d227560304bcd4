//! Size limits. They are well above real configurations, and low enough that a wrong file is rejected quickly.
//!
//! A test compares them with `docs/configuration.md`.

/// File size in bytes.
pub const FILE: usize = 512 << 10;
/// Names and values in the file. This bounds the parsing time, during which systemd waits for the generator.
pub const WORDS: usize = 50_000;
/// Nesting depth of blocks. A configuration needs four levels.
pub const DEPTH: usize = 16;
/// Nodes per cluster. More would overload the timers of one daemon, and is untested.
pub const NODES: usize = 64;
/// Groups per cluster. Each costs the arbiter one file descriptor and the lease client several.
pub const GROUPS: usize = 512;
/// Service groups per candidate. With more, systemd on two cores cannot start them all in time after a failure.
pub const ROLES: usize = 200;
/// Links per node, and fence methods per node.
pub const LINKS: usize = 32;
/// Options per fence method, and secrets per fence method.
pub const OPTIONS: usize = 64;
/// Units per group, and standby units per group.
pub const UNITS: usize = 256;
pub const ADDRESSES: usize = 256;
/// Bind mounts per volume. The parser does not enforce it, because every stored configuration must load.
pub const BINDS: usize = 256;
/// Routes per address.
pub const ROUTES: usize = 64;
/// Probes per group, and uplink checks per group.
pub const PROBES: usize = 64;
/// Length of a unit name. With `.d` appended, it must still be a valid directory name.
pub const UNIT: usize = 250;
/// Length of the cluster name in bytes.
pub const CLUSTER: usize = 255;
/// Length of a string value in bytes.
pub const TEXT: usize = 4096;
/// Errors that are shown in full. The rest are only counted.
pub const SHOWN: usize = 20;
