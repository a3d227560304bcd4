//! One action of a finding, in a form that lets a later step of the assessment replace it.

use serde::Serialize;

/// What an action asks for, as far as a decision depends on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionKind {
    Resume,
    /// Find out why this node, and perhaps others, cannot be reached.
    Find(String),
    Run {
        node: String,
        command: String,
    },
    Other,
}

/// An action. It is serialised as its text.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct Action {
    #[serde(skip)]
    pub kind: ActionKind,
    pub text: String,
}

impl ActionKind {
    pub fn with_text(self, text: impl Into<String>) -> Action {
        Action {
            kind: self,
            text: text.into(),
        }
    }
}

impl<T: Into<String>> From<T> for Action {
    fn from(text: T) -> Self {
        ActionKind::Other.with_text(text)
    }
}

/// Joins the texts of `actions`.
pub fn join(actions: &[Action], separator: &str) -> String {
    Vec::from_iter(actions.iter().map(|it| it.text.as_str())).join(separator)
}
