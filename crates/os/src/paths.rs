//! Where hotspare keeps its files. Units, packages and other releases rely on these paths.

pub use hotspare_config::PATH as CONFIG;

// Configuration and keys.
pub const CONFIG_DIR: &str = "/etc/hotspare";
pub const CONFIG_BACKUP: &str = "/etc/hotspare/cluster.kdl.backup";
pub const CONFIG_REPLACED: &str = "/etc/hotspare/cluster.kdl.replaced";
pub const CLUSTERS: &str = "/etc/hotspare/clusters.d";
pub const KEY: &str = "/etc/hotspare/node.key";
pub const SPARE_KEY: &str = "/etc/hotspare/node.key.spare";
pub const SECRET: &str = "/etc/hotspare/cluster.secret";
pub const HEALTH_PLUGINS: &str = "/etc/hotspare/health.d";
pub const NOTIFY_HOOK: &str = "/etc/hotspare/notify";
pub const REVISION_INDEX: &str = "/etc/hotspare/revisions.json";
pub const WITNESS_STATE: &str = "/etc/hotspare/registers";

// State that survives a reboot.
pub const STATE: &str = "/var/lib/hotspare";
pub const DRILLS: &str = "/var/lib/hotspare/drills";
pub const MOVES: &str = "/var/lib/hotspare/moves";
pub const OUT_FILE: &str = "/var/lib/hotspare/out";
pub const ARBITER_STATE: &str = "/var/lib/hotspare-arbiter";
pub const FOOTPRINT_STATE: &str = "/var/lib/hotspare-footprint";
pub const GATE_STATE: &str = "/var/lib/hotspare-gate";
pub const MEMBERS: &str = "/var/lib/hotspare-gate/members.json";
pub const PROTECTED_MOUNTS: &str = "/var/lib/hotspare-gate/protected";
pub const RECOVERY: &str = "/var/lib/hotspare-gate/recovery.json";
pub const LAST_GOOD: &str = "/var/lib/hotspare-keep/last-good";
/// The configuration to which a change can still be undone.
pub const PREVIOUS: &str = "/var/lib/hotspare-keep/previous";
pub const REJECTION: &str = "/var/lib/hotspare-keep/rejection.json";
pub const REVISIONS: &str = "/var/lib/hotspare-keep/revisions";
pub const REPLICATE_STATE: &str = "/var/lib/hotspare-replicate";
pub const VOLUMES: &str = "/var/lib/hotspare-volumes";

// Sockets.
pub const LEASED: &str = "/run/hotspare/control.sock";
pub const ARBITER: &str = "/run/hotspare-arbiter/control.sock";
pub const HEARTBEAT: &str = "/run/hotspare-heartbeat/control.sock";
pub const LEASED_DISK_SOCKET: &str = "/run/hotspare/quorum-disk.sock";
pub const ARBITER_DISK_SOCKET: &str = "/run/hotspare-arbiter/quorum-disk.sock";

// State of the current boot.
pub const RUNTIME: &str = "/run/hotspare";
pub const ORDERS: &str = "/run/hotspare/orders";
pub const ARBITER_RUNTIME: &str = "/run/hotspare-arbiter";
pub const ACTIVE: &str = "/run/hotspare-config/active";
pub const PROGRESS: &str = "/run/hotspare-config/progress.json";
pub const OUTBOX: &str = "/run/hotspare-config/outbox";
pub const INBOX: &str = "/run/hotspare-heartbeat/inbox";
pub const ACTIVATION_LOCK: &str = "/run/hotspare-config/lock";
pub const CHANGE_LOCK: &str = "/run/hotspare-change.lock";
pub const DATABASE_RUNTIME: &str = "/run/hotspare-database";
pub const DISKS: &str = "/run/hotspare-disk";
pub const FENCE_TESTS: &str = "/run/hotspare-fence";
pub const GATES: &str = "/run/hotspare-gate";
pub const FINDINGS_FILE: &str = "/run/hotspare-health/found";
pub const PILL: &str = "/run/hotspare-heartbeat/pill";
pub const HOSTNAMES: &str = "/run/hotspare-hostname";
pub const NOTIFY_RUNTIME: &str = "/run/hotspare-notify";
pub const QUORUM_DISKS: &str = "/run/hotspare-quorum-disk";
pub const REPLICAS_DIR: &str = "/run/hotspare-replicate";
pub const SERVED: &str = "/run/hotspare-served";
pub const SESSION: &str = "/run/hotspare-session";
pub const STALE: &str = "/run/hotspare-stale";
pub const VOLUMES_RUNTIME: &str = "/run/hotspare-volumes";
pub const UNIT_SOURCES: &str = "/run/systemd/generator/hotspare-sources";

/// Returns the path of a temporary file of this process, in a directory that only root can write to.
pub fn scratch(purpose: &str, extension: &str) -> std::path::PathBuf {
    format!("{RUNTIME}-{purpose}-{}.{extension}", std::process::id()).into()
}
