//! The rules that the simulator disables, one at a time, to show that each is needed.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    ReturnsToUntriedNode,
    ErrorsAreNoCrash,
    ServingIsNoFailedStart,
    TakesTurns,
    TriesOldestFirst,
    EndsBackoff,
    NoticesRepair,
    RestartsWhatIsUp,
    IntervalsGrow,
    SparesWorkingStart,
    SparesHealthyMembers,
    RemembersOwnFailure,
    ProbeVouchesForItsUnit,
    TrafficVouchesForItsUnit,
    StopExcusesDependents,
    StopExcusesOnlyDependents,
    OldServerIsNotStarting,
    FullVolumeStays,
}

#[cfg(test)]
thread_local! {
    pub static DISABLED: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

impl Rule {
    #[cfg(test)]
    pub fn applies(self) -> bool {
        DISABLED.get() != Some(self)
    }

    #[cfg(not(test))]
    pub const fn applies(self) -> bool {
        true
    }
}
