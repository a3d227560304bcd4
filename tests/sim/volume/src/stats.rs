//! Simulation statistics.

/// Counters for one or more runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    pub runs: u64,
    pub events: u64,
    pub power_cuts: u64,
    /// Disks that returned to an earlier state.
    pub restores: u64,
    /// Restores that contradicted the metadata.
    pub contradicted: u64,
    pub kills: u64,
    /// Clean shutdowns that finished in time.
    pub rested: u64,
    /// Lease terms that continued across an engine restart.
    pub resumed: u64,
    pub cuts: u64,
    /// Disk timeouts on the primary.
    pub hangs: u64,
    pub lease_terms: u64,
    pub writes: u64,
    /// Intents that were announced to a standby.
    pub intents: u64,
    /// Metadata writes that a power failure interrupted.
    pub torn: u64,
    pub flushes: u64,
    pub joins: u64,
    pub drops: u64,
    pub growths: u64,
    /// Asynchronous replicas that exceeded their lag limit.
    pub left_behind: u64,
    pub copied: u64,
    /// Blocks that were compared while they were written to.
    pub compared: u64,
    pub seconds: u64,
}

impl Stats {
    /// Adds another run's figures.
    pub fn add(&mut self, other: &Stats) {
        self.runs += other.runs;
        self.events += other.events;
        self.power_cuts += other.power_cuts;
        self.restores += other.restores;
        self.contradicted += other.contradicted;
        self.kills += other.kills;
        self.rested += other.rested;
        self.resumed += other.resumed;
        self.cuts += other.cuts;
        self.hangs += other.hangs;
        self.lease_terms += other.lease_terms;
        self.writes += other.writes;
        self.intents += other.intents;
        self.torn += other.torn;
        self.flushes += other.flushes;
        self.joins += other.joins;
        self.drops += other.drops;
        self.growths += other.growths;
        self.left_behind += other.left_behind;
        self.copied += other.copied;
        self.compared += other.compared;
        self.seconds += other.seconds;
    }
}

impl std::fmt::Display for Stats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Stats {
            runs,
            events,
            power_cuts,
            restores,
            contradicted,
            kills,
            rested,
            resumed,
            cuts,
            hangs,
            lease_terms,
            writes,
            intents,
            torn,
            flushes,
            joins,
            drops,
            growths,
            left_behind,
            copied,
            seconds,
            compared,
        } = self;
        write!(
            f,
            "runs {runs}, power cuts {power_cuts}, disks restored {restores} (contradicting their metadata {contradicted}), daemons stopped {kills} (cleanly {rested}, lease term resumed {resumed}), links cut {cuts}, disk timeouts {hangs}, lease terms {lease_terms}, "
        )?;
        write!(
            f,
            "writes {writes}, intents announced {intents}, torn metadata writes {torn}, flushes {flushes}, joins {joins}, drops {drops}, growths {growths}, lag limits exceeded {left_behind}, blocks to resync {copied}, compared {compared}, "
        )?;
        write!(f, "events {events}, hours {}", seconds / 3600)
    }
}
