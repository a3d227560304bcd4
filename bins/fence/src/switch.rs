//! The interface between the fencing plan and the devices.

use hotspare_config::FenceProofKind;
use std::time::Duration;

/// Whether a machine has power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerState {
    On,
    Off,
}

/// A power command that did not report success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwitchError {
    /// The node may already be in the requested state, so a status query decides.
    Failed(String),
    /// The device's status cannot be trusted either.
    NoProof(String),
}

impl SwitchError {
    pub fn into_message(self) -> String {
        let (Self::Failed(why) | Self::NoProof(why)) = self;
        why
    }
}

/// A device that controls a node's power.
pub trait PowerSwitch {
    fn level(&self) -> u8;
    fn timeout(&self) -> Duration;
    fn name(&self) -> String;
    fn switch(&self, on: bool) -> Result<(), SwitchError>;
    fn power(&self) -> Result<PowerState, String>;
    /// Returns the kind of proof that the device provides.
    fn proof(&self) -> FenceProofKind;
}
