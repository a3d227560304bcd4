//! Lists the global variables, plugins and accounts of a running server for the comparison between the nodes.

use super::client::Values;
use super::options::START_OPTIONS;
use crate::adapter::Settings;
use crate::settings::{MAJOR_VERSION, hidden, hidden_unless_simple, matches_any, tls_file};

pub const PLUGINS: &str = "the list of plugins";
pub const ACCOUNTS: &str = "the list of remote accounts";
/// Selects what [`settings`] reads. Each server salts a `parsec` password differently.
pub const SELECT: &str = "SHOW GLOBAL VARIABLES; SET time_zone = DEFAULT, group_concat_max_len = 65536; \
    SELECT TIMESTAMPDIFF(MINUTE, UTC_TIMESTAMP(), NOW()) AS `the offset from UTC in minutes`; \
    SELECT MD5(GROUP_CONCAT(plugin_name ORDER BY plugin_name)) AS `the list of plugins` \
    FROM information_schema.plugins WHERE plugin_status = 'ACTIVE' AND plugin_library IS NOT NULL; \
    SELECT MD5(SUM(CRC32(CONCAT_WS(' ', user, host, IF(JSON_VALUE(priv, '$.plugin') = 'parsec', NULL, \
    CRC32(NULLIF(JSON_VALUE(priv, '$.authentication_string'), ''))))))) AS `the list of remote accounts` \
    FROM mysql.global_priv WHERE host NOT IN ('localhost', '') AND user NOT LIKE 'hotspare%';";

/// The variables that may differ, by line: paths, names, logging, hardware, and the state of the replication.
const LOCAL: &str = "*dir *_dirs *_path *_file *_filename *_basename *socket ssl_ca* ssl_cert ssl_crl* ssl_key \
    hostname bind_address server_id server_uid report_* version* *_version wsrep_* \
    log_* general_log slow_query_log long_query_time min_examined_row_limit performance_schema* \
    *_buffer_size *_cache_size *_cache *_instances *_threads thread_pool_* innodb_buffer_pool_* innodb_io_capacity* \
    innodb_log_* innodb_*_aio innodb_open_files open_files_limit large_page* slave_parallel_workers \
    gtid_*_pos gtid_binlog_state gtid_domain_id auto_increment_offset relay_log* max_relay_log_size rpl_semi_sync_*";
/// These match [`LOCAL`], but decide whether a client's login or statement succeeds.
const NOT_LOCAL: [&str; 3] = [
    "log_bin_trust_function_creators",
    "max_binlog_*cache_size",
    "tls_version",
];
const SECRETS: [&str; 3] = ["*password", "*key", "*token"];

fn is_compared(name: &str) -> bool {
    let own = START_OPTIONS
        .lines()
        .filter_map(|line| Some(line.split_once(" = ")?.0));
    matches_any(name, NOT_LOCAL) || !matches_any(name, LOCAL.split(' ').chain(own))
}

pub fn version(variables: &Values) -> Vec<u32> {
    variables
        .text("version")
        .split(['.', '-'])
        .map_while(|part| part.parse().ok())
        .collect()
}

pub fn settings(variables: &Values) -> Settings {
    let show = |name, value| {
        if matches_any(name, SECRETS) {
            hidden(value)
        } else {
            hidden_unless_simple(value)
        }
    };
    let compared = variables.iter().filter(|(name, _)| is_compared(name));
    let mut settings: Settings = compared
        .map(|(name, value)| (name.into(), show(name, value)))
        .collect();
    settings.extend(
        variables
            .iter()
            .filter_map(|(name, path)| tls_file(super::TLS_FILES, name, path)),
    );
    let series: Vec<String> = version(variables)
        .iter()
        .take(2)
        .map(u32::to_string)
        .collect();
    settings.insert(MAJOR_VERSION.into(), series.join("."));
    // The server keeps the abbreviation from its start, which changes with daylight saving time. The offset replaces it.
    settings.remove("system_time_zone");
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_is_compared_that_is_not_local() {
        let compared = "sql_mode time_zone have_ssl max_allowed_packet log_bin_trust_function_creators new_variable";
        assert!(compared.split(' ').all(is_compared) && is_compared("tls_version"));
        let local = "datadir read_only gtid_slave_pos innodb_buffer_pool_size log_bin rpl_semi_sync_master_enabled";
        assert!(!local.split(' ').any(is_compared));
    }
}
