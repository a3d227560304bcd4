//! The last section of a candidate's report: the details of each of its reasons, in their order.

use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::eligibility::{Cause, Reason, ReasonDetails, Subcause};

/// The longest text that the encoding allows. A longer one is left out, because a part of a command is harmful.
const TEXT_MAX: usize = 255;

pub(crate) fn encode(reasons: &[&Reason]) -> Vec<u8> {
    let mut bytes = Writer(Vec::new());
    for Reason { details, .. } in reasons {
        bytes.u8(details.subcause.map_or(0, |subcause| subcause as u8));
        for text in [&details.unit, &details.command] {
            let text = text.as_ref().filter(|text| text.len() <= TEXT_MAX);
            bytes.option(text, |w, text| w.text(text, TEXT_MAX));
        }
    }
    bytes.0
}

pub(crate) fn read(r: &mut Reader, reasons: &mut [Reason]) -> Result<(), Malformed> {
    let is_present = !r.0.is_empty();
    for reason in reasons {
        reason.details = if is_present {
            ReasonDetails {
                subcause: subcause(r.u8()?),
                unit: r.option(Reader::text)?,
                command: r.option(Reader::text)?,
            }
        } else {
            from_released_text(reason)
        };
    }
    Ok(())
}

fn subcause(code: u8) -> Option<Subcause> {
    match code {
        0 => None,
        1 => Some(Subcause::AddressConflict),
        2 => Some(Subcause::OutOfSync),
        _ => Some(Subcause::Other),
    }
}

/// Releases up to 0.6.0 send only the text, whose phrases are frozen with them.
fn from_released_text(Reason { cause, text, .. }: &Reason) -> ReasonDetails {
    let subcause = match cause {
        Cause::Address if text.starts_with("address conflict") => Some(Subcause::AddressConflict),
        Cause::Replica if text.contains("its replica is not in sync") => Some(Subcause::OutOfSync),
        _ => None,
    };
    let command = text
        .strip_suffix(')')
        .and_then(|text| text.rsplit_once(" ("))
        .map(|(_, command)| command.to_owned())
        .filter(|command| command.starts_with("systemctl ") && !command.contains(';'));
    ReasonDetails {
        subcause,
        unit: None,
        command,
    }
}
