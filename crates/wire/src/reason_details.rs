//! A section of a candidate's report: the details of each of its reasons, in their order.

use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::eligibility::{Reason, ReasonDetails, Subcause};

/// The longest text that the encoding allows. A longer one is left out, because a part of a command is harmful.
const TEXT_MAX: usize = 255;

/// The size of one reason's details without their texts.
pub(crate) const SIZE_MIN: usize = 3;

/// Encodes the details in `room` bytes if possible, by leaving out the texts that do not fit.
pub(crate) fn encode(reasons: &[&Reason], room: usize) -> Vec<u8> {
    let mut bytes = Writer(Vec::new());
    let mut spare = room.saturating_sub(SIZE_MIN * reasons.len());
    for Reason { details, .. } in reasons {
        bytes.u8(details.subcause.map_or(0, |subcause| subcause as u8));
        for text in [&details.unit, &details.command] {
            let text = text
                .as_ref()
                .filter(|text| text.len() <= TEXT_MAX && text.len() < spare);
            spare -= text.map_or(0, |text| 1 + text.len());
            bytes.option(text, |w, text| w.text(text, TEXT_MAX));
        }
    }
    bytes.0
}

pub(crate) fn read(r: &mut Reader, reasons: &mut [Reason]) -> Result<(), Malformed> {
    for reason in reasons {
        reason.details = ReasonDetails {
            subcause: subcause(r.u8()?),
            unit: r.option(Reader::text)?,
            command: r.option(Reader::text)?,
        };
    }
    Ok(())
}

fn subcause(code: u8) -> Option<Subcause> {
    match code {
        0 => None,
        1 => Some(Subcause::AddressConflict),
        2 => Some(Subcause::OutOfSync),
        3 => Some(Subcause::Repair),
        _ => Some(Subcause::Other),
    }
}
