//! Finds the options and variables with which a standby would lack acknowledged commits. It does no I/O.

use super::client::Values;
use std::collections::BTreeMap;

pub const START_OPTIONS: &str = include_str!("start.cnf");
/// The start options that the user may override.
const TUNABLE: [&str; 3] = [
    "max_binlog_size",
    "slave_net_timeout",
    "rpl_semi_sync_slave_kill_conn_timeout",
];

/// The settings that make a standby skip writes, with their harmless values. Each is an option and a variable.
const FILTERS: [(&str, &str); 10] = [
    ("replicate_do_db", ""),
    ("replicate_ignore_db", ""),
    ("replicate_do_table", ""),
    ("replicate_ignore_table", ""),
    ("replicate_wild_do_table", ""),
    ("replicate_wild_ignore_table", ""),
    ("replicate_rewrite_db", ""),
    ("replicate_events_marked_for_skip", "REPLICATE"),
    ("slave_skip_errors", "OFF"),
    ("slave_exec_mode", "STRICT"),
];
/// The filters that only `CHANGE MASTER` sets, as `SHOW SLAVE STATUS` names them.
const CONNECTION_FILTERS: [&str; 3] = [
    "Replicate_Do_Domain_Ids",
    "Replicate_Ignore_Domain_Ids",
    "Replicate_Ignore_Server_Ids",
];
/// The options that leave writes out of the binary log.
const LOG_FILTERS: [&str; 2] = ["binlog_do_db", "binlog_ignore_db"];

/// Selects `misconfigured`, the variables of a managed server that differ from the start options.
pub const SELECT_MISCONFIGURED: &str = "SELECT CONCAT_WS(', ', \
    IF(@@log_bin AND @@log_bin_basename LIKE '%hotspare-bin', NULL, 'log_bin'), \
    IF(@@relay_log_basename LIKE '%hotspare-relay', NULL, 'relay_log'), \
    IF(@@relay_log_recovery, 'relay_log_recovery', NULL), IF(@@log_slave_updates, NULL, 'log_slave_updates'), \
    IF(@@gtid_strict_mode, NULL, 'gtid_strict_mode')) AS misconfigured;";

/// Selects what [`replay_problems`] reads.
pub const SELECT_REPLAY_SETTINGS: &str = "SELECT @@GLOBAL.secure_timestamp AS secure_timestamp, \
    @@GLOBAL.binlog_alter_two_phase AS binlog_alter_two_phase, @@GLOBAL.log_bin_compress AS log_bin_compress;";

/// Describes the variables with which the server replicates, but refuses the output of `mariadb-binlog`. A promotion
/// needs that output for the commits that exist only in a saved log.
pub fn replay_problems(variables: &Values) -> Vec<String> {
    let describe =
        |cause: &str, fix: &str| format!("{cause} would prevent a promotion after a crash; {fix}");
    let mut problems = Vec::new();
    if variables.text("secure_timestamp") == "YES" {
        problems.push(describe("secure_timestamp = YES", "set it to REPLICATION"));
    }
    if variables.is_on("binlog_alter_two_phase") && variables.is_on("log_bin_compress") {
        problems.push(describe(
            "binlog_alter_two_phase with log_bin_compress",
            "turn one of them off",
        ));
    }
    problems
}

/// Describes the setting with which a standby repeats the triggers whose rows it also receives.
pub fn trigger_problem(variables: &Values) -> Option<String> {
    (variables.text("slave_run_triggers_for_rbr") == "ENFORCE").then(|| {
        "a standby would run every trigger a second time; set slave_run_triggers_for_rbr = NO"
            .into()
    })
}

/// Describes the first of the named replication connections in `list`. On a primary, it ends at the next restart or
/// failover. On a standby, it writes despite `read_only`, and its transactions look like the primary's.
pub fn named_connection_problem(list: &str) -> Option<String> {
    list.lines().find(|name| !name.is_empty()).map(|name| {
        format!("replication from another server is not supported; run: STOP SLAVE '{name}'; RESET SLAVE '{name}' ALL")
    })
}

/// Returns the statement that undoes a `SET GLOBAL` with which a commit would stop waiting for the standby.
pub fn restore_wait_options() -> String {
    let lines = START_OPTIONS
        .lines()
        .filter(|line| line.starts_with("rpl_semi_sync_master_"));
    let lines: Vec<&str> = lines.filter(|line| !line.contains("_enabled")).collect();
    format!("SET GLOBAL {};", lines.join(", GLOBAL "))
}

/// Returns the statements whose result [`active_filter`] reads.
pub fn select_filters() -> String {
    let columns = FILTERS.map(|(name, _)| format!("@@GLOBAL.{name} AS {name}"));
    format!("SHOW SLAVE STATUS; SELECT {};", columns.join(", "))
}

/// Returns a variable with which the running server skips replicated writes.
pub fn active_filter(variables: &Values) -> Option<&'static str> {
    FILTERS
        .into_iter()
        .chain(CONNECTION_FILTERS.map(|name| (name, "")))
        .find(|(name, harmless)| is_set(variables.text(name), harmless))
        .map(|(name, _)| name)
}

/// Like [`active_filter`], for a managed standby.
///
/// A running connection without GTIDs counts too. It starts at any position, and `Gtid_IO_Pos` hides its backlog. A
/// stopped one belongs to a replica that is being adopted.
pub fn dropping_filter(variables: &Values) -> Option<&'static str> {
    let lacks_gtids = variables.is_on("Slave_IO_Running") && variables.text("Using_Gtid") == "No";
    active_filter(variables).or(lacks_gtids.then_some("master_use_gtid = no"))
}

/// Returns the filter in the result of `SHOW MASTER STATUS`.
pub fn log_filter(status: &Values) -> Option<&'static str> {
    ["Binlog_Do_DB", "Binlog_Ignore_DB"]
        .into_iter()
        .zip(LOG_FILTERS)
        .find_map(|(column, name)| is_set(status.text(column), "").then_some(name))
}

fn is_set(value: &str, harmless: &str) -> bool {
    !value.is_empty() && !value.eq_ignore_ascii_case(harmless)
}

/// Splits an argument into its name and value, and resolves the prefixes that MariaDB accepts.
fn parse(argument: &str) -> Option<(String, &str)> {
    let option = argument.strip_prefix("--")?;
    let (name, value) = option.split_once('=').unwrap_or((option, "ON"));
    let name = name.to_lowercase().replace('-', "_");
    let name = name.strip_prefix("loose_").unwrap_or(&name);
    let negated = name
        .strip_prefix("skip_")
        .or_else(|| name.strip_prefix("disable_"));
    Some(match negated.filter(|_| name != "skip_slave_start") {
        Some(name) => (name.into(), "OFF"),
        None => (name.strip_prefix("enable_").unwrap_or(name).into(), value),
    })
}

fn is_same_value(value: &str, required: &str) -> bool {
    match value.to_uppercase().as_str() {
        "1" | "ON" | "TRUE" => matches!(required, "1" | "ON"),
        "0" | "OFF" | "FALSE" => required == "OFF",
        other => value == required || other == required,
    }
}

/// Returns the start options that the arguments after them change.
pub fn overridden(later: &[String]) -> Vec<&'static str> {
    let last: BTreeMap<String, &str> = later
        .iter()
        .filter_map(|argument| parse(argument))
        .collect();
    let required = START_OPTIONS
        .lines()
        .filter_map(|line| line.split_once(" = "));
    required
        .filter(|(name, _)| !TUNABLE.contains(name))
        .filter(|(name, required)| {
            last.get(*name)
                .is_some_and(|value| !is_same_value(value, required))
        })
        .map(|(name, _)| name)
        .collect()
}

/// Returns the filters among the arguments. Filters accumulate, so every occurrence counts.
pub fn filters(arguments: &[String]) -> Vec<&'static str> {
    let options: Vec<_> = arguments
        .iter()
        .filter_map(|argument| parse(argument))
        .collect();
    let known = FILTERS
        .into_iter()
        .chain(LOG_FILTERS.map(|name| (name, "")));
    known
        .filter(|(filter, harmless)| {
            options
                .iter()
                .any(|(name, value)| name == filter && is_set(value, harmless))
        })
        .map(|(name, _)| name)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn an_override_is_found_in_every_spelling() {
        for line in [
            "--read_only=0",
            "--skip-read-only",
            "--loose-disable-read-only",
            "--read-only --read-only=off",
        ] {
            assert_eq!(overridden(&words(line)), ["read_only"], "{line}");
        }
        assert_eq!(
            overridden(&words("--relay-log=/var/log/relay --log-bin")),
            ["log_bin", "relay_log"]
        );
        assert_eq!(
            overridden(&words("--skip-slave-start=0")),
            ["skip_slave_start"]
        );
    }

    #[test]
    fn equal_values_and_tuning_are_not_overrides() {
        let line = "mariadbd --read_only=0 --read-only --skip-slave-start --binlog-format=row --sync_binlog=1 \
            --log_slave_updates=true --skip-relay-log-recovery --max_binlog_size=1G --port=1";
        assert_eq!(overridden(&words(line)), [""; 0]);
    }

    #[test]
    fn filters_are_found_in_options_and_variables() {
        let line = "--replicate-wild-ignore-table=audit.% --slave_skip_errors=1062 --loose-binlog-do-db=shop";
        assert_eq!(
            filters(&words(line)),
            [
                "replicate_wild_ignore_table",
                "slave_skip_errors",
                "binlog_do_db"
            ]
        );
        assert_eq!(
            filters(&words(
                "--slave-skip-errors=off --slave-exec-mode=strict --replicate-do-db="
            )),
            [""; 0]
        );
        let active = |text| active_filter(&Values::parse(text));
        assert_eq!(
            active("replicate_do_db: \nslave_skip_errors: OFF\nslave_exec_mode: STRICT"),
            None
        );
        assert_eq!(
            active("slave_exec_mode: IDEMPOTENT"),
            Some("slave_exec_mode")
        );
        let dropping = |text| dropping_filter(&Values::parse(text));
        assert_eq!(
            dropping("slave_skip_errors: 1062\nslave_exec_mode: IDEMPOTENT"),
            Some("slave_skip_errors")
        );
        assert_eq!(
            log_filter(&Values::parse("Binlog_Do_DB: \nBinlog_Ignore_DB: shop")),
            Some("binlog_ignore_db")
        );
        assert_eq!(
            dropping("slave_skip_errors: 1062\nreplicate_do_db: shop"),
            Some("replicate_do_db")
        );
    }

    #[test]
    fn the_filters_of_a_connection_drop_writes() {
        for name in [
            "Replicate_Do_Domain_Ids",
            "Replicate_Ignore_Domain_Ids",
            "Replicate_Ignore_Server_Ids",
        ] {
            assert_eq!(
                dropping_filter(&Values::parse(&format!("{name}: 2, 3"))),
                Some(name)
            );
            assert_eq!(active_filter(&Values::parse(&format!("{name}: "))), None);
        }
    }

    #[test]
    fn a_connection_without_gtids_drops_writes_unless_it_is_being_adopted() {
        let state = |running: &str, mode: &str| {
            Values::parse(&format!("Slave_IO_Running: {running}\nUsing_Gtid: {mode}"))
        };
        assert_eq!(
            dropping_filter(&state("Yes", "No")),
            Some("master_use_gtid = no")
        );
        assert_eq!(dropping_filter(&state("Yes", "Slave_Pos")), None);
        assert_eq!(
            dropping_filter(&state("No", "No")),
            None,
            "after the first start"
        );
        assert_eq!(active_filter(&state("Yes", "No")), None, "during setup");
    }

    #[test]
    fn settings_that_prevent_a_replay_are_refused() {
        let count = |text: &str| replay_problems(&Values::parse(text)).len();
        assert_eq!(count("secure_timestamp: YES"), 1);
        assert_eq!(count("secure_timestamp: REPLICATION"), 0);
        assert_eq!(count("binlog_alter_two_phase: 1\nlog_bin_compress: 1"), 1);
        assert_eq!(count("binlog_alter_two_phase: 1\nlog_bin_compress: 0"), 0);
        assert_eq!(count("binlog_alter_two_phase: 0\nlog_bin_compress: 1"), 0);
    }

    #[test]
    fn triggers_must_not_run_on_both_nodes() {
        let is_refused = |mode: &str| {
            let row = format!("Variable_name: slave_run_triggers_for_rbr\nValue: {mode}");
            trigger_problem(&Values::parse(&row)).is_some()
        };
        assert!(is_refused("ENFORCE"));
        assert!(!is_refused("NO") && !is_refused("YES"));
    }

    #[test]
    fn a_named_connection_is_refused() {
        assert_eq!(named_connection_problem(""), None);
        assert!(
            named_connection_problem("erp\ncrm\n")
                .unwrap()
                .ends_with("RESET SLAVE 'erp' ALL")
        );
    }

    #[test]
    fn a_promotion_restores_how_commits_wait_but_not_whether() {
        assert_eq!(
            restore_wait_options(),
            "SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, GLOBAL rpl_semi_sync_master_wait_no_slave = ON, \
             GLOBAL rpl_semi_sync_master_timeout = 315360000000;"
        );
    }
}
