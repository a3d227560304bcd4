//! Records in the data directory where its transactions came from.

/// The file in the data directory that holds the [`Origin`].
pub const ORIGIN: &str = "hotspare.origin";

/// Where the latest transactions in the data directory came from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// It has never been part of this replication. MariaDB would apply the primary's log to the unrelated data.
    Standalone,
    Standby,
    Primary,
    /// It was written to or has replicated with a filter, so only a clone makes it complete.
    Incomplete,
}

impl Origin {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Standalone => "standalone\n",
            Self::Standby => "standby\n",
            Self::Primary => "primary\n",
            Self::Incomplete => "incomplete\n",
        }
    }
}
