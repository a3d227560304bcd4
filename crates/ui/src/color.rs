//! ANSI colours for terminal output.

/// Colours text if the output is a terminal.
pub struct Paint(pub bool);

impl Paint {
    fn with(&self, code: &str, text: &str) -> String {
        if self.0 {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }

    pub fn bold(&self, text: &str) -> String {
        self.with("1", text)
    }

    pub fn good(&self, text: &str) -> String {
        self.with("1;32", text)
    }

    pub fn warn(&self, text: &str) -> String {
        self.with("33", text)
    }

    pub fn bad(&self, text: &str) -> String {
        self.with("1;31", text)
    }
}
