//! One reason of a finding, in a form that lets a view merge those of several nodes.

use crate::assessment::are;
use std::fmt;

/// A reason. It is serialised as its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Explanation {
    Text(String),
    /// What a node reports about itself.
    Reported {
        node: String,
        text: String,
    },
    Unreachable(Vec<String>),
}

impl Explanation {
    pub fn reported(node: &str, text: &str) -> Self {
        Self::Reported {
            node: node.into(),
            text: text.into(),
        }
    }
}

impl From<String> for Explanation {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Reported { node, text } => write!(f, "{node}: {text}"),
            Self::Unreachable(nodes) => write!(f, "{} unreachable", are(nodes)),
        }
    }
}

impl serde::Serialize for Explanation {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}
