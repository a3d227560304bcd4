//! Changes `synchronous_standby_names`, and confirms that the change is in effect.
//!
//! A reload is asynchronous. The checkpointer decides whether commits wait at all, and each WAL sender decides when to
//! release them. A test commit shows the first, and `sync_priority` the second.

use super::{Postgresql, overrides, slot};
use crate::adapter::Wait;
use crate::error;
use hotspare_core::NodeId;
use hotspare_daemon::notify;
use hotspare_os::prelude::*;
use hotspare_os::wait;
use std::process::Stdio;
use std::time::Duration;

/// No node has this name, because host names contain no underscores.
pub const FOREVER: &str = "hotspare_no_standby";

/// The checkpointer does not reload while it syncs files.
const TIMEOUT: Duration = Duration::from_secs(120);

fn setting(wait: &Wait) -> String {
    match wait {
        Wait::None => String::new(),
        Wait::Forever => FOREVER.into(),
        Wait::All(nodes) => format!("FIRST {} (\"{}\")", nodes.len(), nodes.join("\", \"")),
    }
}

fn nodes(wait: &Wait) -> &[String] {
    match wait {
        Wait::All(nodes) => nodes,
        _ => &[],
    }
}

impl Postgresql {
    /// Changes the setting, and returns when this session has the new value.
    pub(super) fn request_wait(&mut self, wait: &Wait) -> Result {
        let names = setting(wait);
        let is_set = format!("current_setting('synchronous_standby_names') = '{names}'");
        if self.holds(&is_set)? && overrides::stored_names(&self.instance)?.as_ref() == Some(&names)
        {
            return Ok(());
        }

        let slots = nodes(wait)
            .iter()
            .map(|node| slot(NodeId::from_name(node).0))
            .collect::<Vec<_>>()
            .join(",");
        let slots = self
            .holds("current_setting('server_version_num')::int >= 170000")?
            .then_some(slots);

        overrides::store(
            &self.instance,
            &[
                (overrides::NAMES, Some(&names)),
                (overrides::SLOTS, slots.as_deref()),
            ],
        )?;
        self.reload()?;
        self.poll(|this| this.holds(&is_set))
    }

    pub(super) fn confirm_wait(&mut self, wait: &Wait) -> Result {
        let waited = self.confirmed.take().map(|names| !names.is_empty());
        let waits = *wait != Wait::None;
        if waited != Some(waits) {
            self.request_wait(if waits { &Wait::Forever } else { wait })?;
            self.poll(|this| Ok(this.test_commit_waits()? == waits))?;
        }
        self.request_wait(wait)?;

        // A new standby is listed first, which changes every priority. A sender with priority 0 releases no commit.
        let nodes = super::array(nodes(wait).iter().map(|node| format!("\"{node}\"")));
        let reloaded = format!(
            "NOT EXISTS (SELECT FROM pg_stat_replication \
             WHERE sync_priority NOT IN (0, coalesce(array_position({nodes}, application_name), 0)))"
        );
        self.poll(|this| this.holds(&reloaded))?;
        self.confirmed = Some(setting(wait));
        Ok(())
    }

    /// Commits a transaction that only writes to the WAL, and returns whether it waits for a standby.
    fn test_commit_waits(&mut self) -> Result<bool> {
        let mut psql = self.instance.local_psql("hotspare_test")?;
        psql.args([
            "-c",
            "SET synchronous_commit = on",
            "-c",
            "SELECT pg_logical_emit_message(true, 'hotspare', '')",
        ]);
        let mut psql = crate::process::spawn(
            psql.stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null()),
        )?;

        let waiting = "FROM pg_stat_activity WHERE application_name = 'hotspare_test' AND wait_event = 'SyncRep'";
        let mut waits = false;
        let polled = self.poll(|this| {
            waits |= !this
                .query(&format!("SELECT pg_terminate_backend(pid) {waiting};"))?
                .is_empty();
            match psql
                .try_wait()
                .context(Exit::OsErr, "cannot wait for psql")?
            {
                Some(status) if !status.success() && !waits => Err(error("a test commit failed")),
                status => Ok(status.is_some()),
            }
        });

        let _ = psql.kill();
        let _ = psql.wait();
        polled.map(|()| waits)
    }

    fn poll(&mut self, mut condition: impl FnMut(&mut Self) -> Result<bool>) -> Result {
        for () in wait::attempts(TIMEOUT, 5) {
            if condition(self)? {
                return Ok(());
            }
            notify::ping_watchdog();
        }
        Err(error(
            "PostgreSQL does not apply the new synchronous_standby_names",
        ))
    }
}
