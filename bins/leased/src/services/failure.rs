//! What has failed in a group.

/// The units or the address that have failed, with the text that the journal and the other nodes get.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailureReport {
    pub units: Vec<String>,
    pub text: String,
}

impl FailureReport {
    pub fn of(unit: &str, cause: &str) -> Self {
        Self {
            units: vec![unit.into()],
            text: format!("{unit} ({cause})"),
        }
    }

    pub fn of_units(units: Vec<String>) -> Self {
        let text = units.join(", ");
        Self { units, text }
    }

    /// Decodes the `what` of a request to give up, which is `UNIT` or `UNIT (RESULT)`. The unit may be empty.
    pub fn decode(text: String) -> Self {
        let unit = text.split(' ').next().unwrap_or_default();
        let units = vec![unit.into()];
        Self { units, text }
    }
}
