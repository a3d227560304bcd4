//! The trigger files through which path units start a group's roles.

use hotspare_config::Group;
use hotspare_ipc::{TAKEOVER, Trigger};

/// Starts the primary role. It is level-triggered.
const TAKE: &str = "take";
/// Starts the standby role. It fires on every change, so it is never removed.
const YIELD: &str = "yield";
/// No unit watches this one. It tells a restarted daemon that a starting gate is not an operator's request.
const PRESTART: &str = "prestart";

pub struct Triggers {
    /// `None` for a lock, which has no roles.
    group: Option<String>,
    is_prestarted: bool,
    is_alone: bool,
}

impl Triggers {
    pub fn new(group: &Group) -> Self {
        Self {
            group: (!group.is_lock()).then(|| group.name.clone()),
            is_prestarted: Trigger::new(&group.name, PRESTART).is_set(),
            is_alone: Trigger::new(&group.name, TAKEOVER).is_set(),
        }
    }

    /// Creates the directories, and cancels a start that a previous instance of this daemon has requested.
    pub fn prepare(&self) {
        let Some(group) = &self.group else { return };
        for name in [TAKE, YIELD, TAKEOVER] {
            let _ = Trigger::new(group, name).prepare(); // errors are logged on first use
        }
        self.cancel_start();
    }

    pub fn start_primary(&self) {
        self.set(TAKE, true);
    }

    pub fn cancel_start(&self) {
        self.set(TAKE, false);
    }

    pub fn start_standby(&self) {
        self.set(YIELD, true);
    }

    /// Starts the primary role before the lease is held.
    pub fn prestart(&mut self) {
        self.is_prestarted = true;
        self.set(PRESTART, true);
        self.start_primary();
    }

    pub fn end_prestart(&mut self) {
        if std::mem::take(&mut self.is_prestarted) {
            self.set(PRESTART, false);
        }
    }

    pub fn set_alone(&mut self, is_alone: bool) {
        if std::mem::replace(&mut self.is_alone, is_alone) != is_alone {
            self.set(TAKEOVER, is_alone);
        }
    }

    pub fn is_prestarted(&self) -> bool {
        self.is_prestarted
    }

    fn set(&self, name: &str, on: bool) {
        let Some(group) = &self.group else { return };
        let trigger = Trigger::new(group, name);
        if !on {
            trigger.clear();
        } else if let Err(error) = trigger.set() {
            tracing::error!("{error}; this node cannot change its role");
        }
    }
}
