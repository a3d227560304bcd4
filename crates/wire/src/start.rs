//! Start-up progress of a group, which lease clients exchange while an operator waits for a switchover.

use hotspare_core::Epoch;
use hotspare_core::bytes::{Malformed, Reader, Writer};

/// The maximum length of the unit list in bytes.
const TEXT_MAX: usize = 255;

/// A progress query or reply between lease clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartMessage {
    /// Requests the recipient's start-up progress.
    Query,
    Progress(StartProgress),
}

/// The progress of a node's latest start as primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartProgress {
    pub epoch: Epoch,
    pub state: StartState,
    /// The units that are starting or have failed, truncated to fit.
    pub units: String,
}

/// How far a group's start on its new primary has progressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartState {
    Starting,
    Up,
    Failed,
}

pub(crate) fn write(w: &mut Writer, word: &StartMessage) {
    match word {
        StartMessage::Query => w.u8(64),
        StartMessage::Progress(start) => {
            w.u8(65);
            w.u64(start.epoch.0);
            w.u8(match start.state {
                StartState::Starting => 0,
                StartState::Up => 1,
                StartState::Failed => 2,
            });
            w.text(&start.units, TEXT_MAX);
        }
    }
}

pub(crate) fn read_progress(r: &mut Reader) -> Result<StartMessage, Malformed> {
    let epoch = Epoch(r.u64()?);
    let state = match r.u8()? {
        0 => StartState::Starting,
        1 => StartState::Up,
        2 => StartState::Failed,
        value => {
            return Err(Malformed::Unknown {
                what: "start state",
                value,
            });
        }
    };
    Ok(StartMessage::Progress(StartProgress {
        epoch,
        state,
        units: r.text()?,
    }))
}
