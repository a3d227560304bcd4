//! Runs fence methods level by level and decides what counts as proof.
//!
//! All methods of a level must succeed, for example both outlets of redundant power supplies. Otherwise, the next level
//! is tried. An accepted command is not proof: every device of the level must report afterwards that the power is off
//! (F1).

use crate::switch::{PowerState, PowerSwitch, SwitchError};
use hotspare_config::FenceProofKind;
use std::time::{Duration, Instant};

/// The interval between status queries. Some BMCs report "on" for a second or two after powering off.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the configured levels in ascending order.
pub fn levels<S: PowerSwitch>(devices: &[S]) -> Vec<u8> {
    let mut levels: Vec<u8> = devices.iter().map(PowerSwitch::level).collect();
    levels.sort_unstable();
    levels.dedup();
    levels
}

/// Powers a node off, and returns the first level that succeeded with its proof.
///
/// Returns the errors of all levels if none succeeds.
pub fn off<S: PowerSwitch>(devices: &[S]) -> Result<(u8, FenceProofKind), Vec<String>> {
    let mut errors = Vec::new();
    for level in levels(devices) {
        let of_level: Vec<&S> = devices
            .iter()
            .filter(|device| device.level() == level)
            .collect();

        // Switch all devices before querying any, so that redundant supplies are verified to be off at the same time.
        let refused: Vec<Option<SwitchError>> = of_level
            .iter()
            .map(|device| device.switch(false).err())
            .collect();
        let read = of_level
            .iter()
            .zip(&refused)
            .map(|(device, refused)| match refused {
                Some(SwitchError::NoProof(_)) => Err(None),
                _ => wait_for_state(*device, PowerState::Off).map_err(Some),
            });
        let read: Vec<Result<(), Option<String>>> = read.collect();
        if read.iter().all(Result::is_ok) {
            // The weakest proof of the level applies.
            return Ok((
                level,
                of_level
                    .iter()
                    .map(|device| device.proof())
                    .max()
                    .expect("a level has devices"),
            ));
        }

        errors.extend(
            refused
                .into_iter()
                .flatten()
                .map(SwitchError::into_message)
                .chain(read.into_iter().filter_map(Result::err).flatten())
                .map(|why| format!("level {level}: {why}")),
        );
    }
    Err(errors)
}

/// Powers a node on through all devices, because any of them may have powered it off.
///
/// Returns the errors of the devices that failed.
pub fn on<S: PowerSwitch>(devices: &[S]) -> Result<(), Vec<String>> {
    let refused: Vec<Option<String>> = devices
        .iter()
        .map(|device| device.switch(true).err().map(SwitchError::into_message))
        .collect();
    let read = devices
        .iter()
        .map(|device| wait_for_state(device, PowerState::On).err());
    let read: Vec<Option<String>> = read.collect();
    let wrong: Vec<String> = refused
        .into_iter()
        .zip(read)
        .filter_map(|(refused, read)| read.map(|why| refused.unwrap_or(why)))
        .collect();
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

/// Polls the device until it reports `wanted` or times out.
fn wait_for_state<S: PowerSwitch>(device: &S, wanted: PowerState) -> Result<(), String> {
    let began = Instant::now();
    loop {
        let why = match device.power() {
            Ok(power) if power == wanted => return Ok(()),
            Ok(PowerState::On) => format!("{} still reports power on", device.name()),
            Ok(PowerState::Off) => format!("{} still reports power off", device.name()),
            Err(why) => why,
        };
        if began.elapsed() + POLL_INTERVAL > device.timeout() {
            return Err(why);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::{Cell, RefCell};

    /// A fake power outlet.
    struct Plug<'a> {
        name: &'static str,
        level: u8,
        obeys: bool,
        /// It fails with a usage error, or does not control power.
        void: bool,
        reads: Option<PowerState>,
        power: Cell<PowerState>,
        log: &'a RefCell<Vec<String>>,
    }

    impl PowerSwitch for Plug<'_> {
        fn level(&self) -> u8 {
            self.level
        }

        fn timeout(&self) -> Duration {
            Duration::ZERO
        }

        fn name(&self) -> String {
            self.name.into()
        }

        fn switch(&self, on: bool) -> Result<(), SwitchError> {
            self.log
                .borrow_mut()
                .push(format!("{} {}", self.name, if on { "on" } else { "off" }));
            if self.void {
                return Err(SwitchError::NoProof(format!(
                    "{} is no power switch",
                    self.name
                )));
            }
            if !self.obeys {
                return Err(SwitchError::Failed(format!(
                    "{} does not answer",
                    self.name
                )));
            }
            self.power
                .set(if on { PowerState::On } else { PowerState::Off });
            Ok(())
        }

        fn power(&self) -> Result<PowerState, String> {
            self.reads.map_or(Ok(self.power.get()), Ok)
        }

        fn proof(&self) -> FenceProofKind {
            if self.name == "pill" {
                FenceProofKind::Reset
            } else {
                FenceProofKind::PowerOff
            }
        }
    }

    fn plug<'a>(name: &'static str, level: u8, log: &'a RefCell<Vec<String>>) -> Plug<'a> {
        Plug {
            name,
            level,
            obeys: true,
            void: false,
            reads: None,
            power: Cell::new(PowerState::On),
            log,
        }
    }

    #[test]
    fn later_levels_are_skipped_after_a_success() {
        let log = RefCell::default();
        let plugs = [plug("second", 2, &log), plug("first", 1, &log)];
        assert_eq!(off(&plugs), Ok((1, FenceProofKind::PowerOff)));
        assert_eq!(*log.borrow(), ["first off"]);
    }

    #[test]
    fn a_level_fails_unless_all_of_its_devices_succeed() {
        let log = RefCell::default();
        let mut plugs = [
            plug("left", 1, &log),
            plug("right", 1, &log),
            plug("board", 2, &log),
        ];
        plugs[1].obeys = false;
        assert_eq!(off(&plugs), Ok((2, FenceProofKind::PowerOff)));
        assert_eq!(*log.borrow(), ["left off", "right off", "board off"]);
        (plugs[2].obeys, plugs[2].power) = (false, Cell::new(PowerState::On));
        let errors = off(&plugs).unwrap_err();
        assert!(
            errors.contains(&"level 1: right does not answer".into()),
            "{errors:?}"
        );
        assert!(
            errors.contains(&"level 2: board still reports power on".into()),
            "{errors:?}"
        );
    }

    #[test]
    fn the_weakest_proof_of_a_level_applies() {
        let log = RefCell::default();
        assert_eq!(
            off(&[plug("pill", 1, &log)]),
            Ok((1, FenceProofKind::Reset))
        );
        assert_eq!(
            off(&[plug("pill", 1, &log), plug("plug", 1, &log)]),
            Ok((1, FenceProofKind::Reset))
        );
    }

    #[test]
    fn the_status_query_decides_rather_than_the_command_result() {
        let log = RefCell::default();
        let mut plugs = [plug("liar", 1, &log)];
        plugs[0].reads = Some(PowerState::On);
        assert!(off(&plugs).is_err());
        let mut plugs = [plug("off already", 1, &log)];
        (plugs[0].obeys, plugs[0].power) = (false, Cell::new(PowerState::Off));
        assert_eq!(off(&plugs), Ok((1, FenceProofKind::PowerOff)));
        assert!(
            off::<Plug<'_>>(&[]).is_err(),
            "an empty plan proves nothing"
        );
    }

    #[test]
    fn an_untrusted_status_is_not_proof() {
        let log = RefCell::default();
        let mut plugs = [plug("port", 1, &log), plug("board", 2, &log)];
        (plugs[0].void, plugs[0].power) = (true, Cell::new(PowerState::Off));
        assert_eq!(off(&plugs), Ok((2, FenceProofKind::PowerOff)));
        assert_eq!(
            off(&plugs[..1]),
            Err(vec!["level 1: port is no power switch".into()])
        );
    }

    #[test]
    fn power_on_uses_every_device() {
        let log = RefCell::default();
        let mut plugs = [plug("plug", 1, &log), plug("board", 2, &log)];
        off(&plugs).unwrap();
        assert_eq!(on(&plugs), Ok(()));
        assert_eq!(*log.borrow(), ["plug off", "plug on", "board on"]);
        (plugs[1].obeys, plugs[1].power) = (false, Cell::new(PowerState::Off));
        assert_eq!(on(&plugs), Err(vec!["board does not answer".into()]));
    }
}
