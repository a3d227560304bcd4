//! How a standalone witness decodes requests and encodes replies. Its format differs slightly from the agent's.

use crate::recipient::Recipient;
use crate::{NodeReply, NodeRequest};
use serde::Deserialize;
use serde_json::{Value, json};

/// The fields of replies that a standalone witness does not send.
const OMITTED: [&str; 4] = ["default_interfaces", "edit", "firewall", "running"];

/// A request line, which may come from a later release.
#[derive(Deserialize)]
pub struct Incoming {
    op: String,
    pub recipient: Option<Recipient>,
    #[serde(flatten)]
    arguments: Value,
}

impl Incoming {
    pub fn is_session(&self) -> bool {
        self.op == "session"
    }

    /// Returns `None` for an unknown request. Fails only if an argument that a voter needs is invalid.
    pub fn request(&self) -> serde_json::Result<Option<NodeRequest>> {
        // A voter ignores all other arguments, so they may be missing.
        let mut fields = json!({
            "op": self.op, "units": [], "addresses": [], "port": 0, "open": false, "keep": [],
        });
        for key in ["text", "number"] {
            fields[key] = self.arguments[key].clone();
        }
        let act = &self.arguments["act"];
        fields["act"] = json!({"act": act["act"], "text": act["text"], "units": []});

        let needs_arguments = match self.op.as_str() {
            "check" | "foresee" | "install" | "record" => true,
            "host" => matches!(act["act"].as_str(), None | Some("withdraw")),
            _ => false,
        };
        match serde_json::from_value(fields) {
            Err(error) if needs_arguments => Err(error),
            request => Ok(request.ok()),
        }
    }
}

/// Encodes a reply, with its keys in alphabetical order.
pub fn encode(reply: &NodeReply) -> String {
    let mut value = json!(reply);
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|key, _| !OMITTED.contains(&key.as_str()));
    }
    value.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::HostAction;
    use hotspare_os::failure;

    fn decode(line: &str) -> serde_json::Result<Option<NodeRequest>> {
        serde_json::from_str::<Incoming>(line)?.request()
    }

    #[test]
    fn a_standalone_witness_understands_the_requests_for_a_voter() {
        let text = String::new;
        for request in [
            NodeRequest::Facts {
                units: Vec::new(),
                addresses: Vec::new(),
                port: 0,
            },
            NodeRequest::Check { text: text() },
            NodeRequest::Predict { text: text() },
            NodeRequest::Key,
            NodeRequest::SpareKey,
            NodeRequest::PrimaryGroups,
            NodeRequest::Lock,
            NodeRequest::ConfigState,
            NodeRequest::Install {
                text: text(),
                open: false,
            },
            NodeRequest::Apply,
            NodeRequest::Start,
            NodeRequest::Record {
                number: 1,
                text: text(),
            },
            NodeRequest::VoterStatus,
            NodeRequest::Leave {
                keep: Vec::new(),
                keeps_addresses: false,
            },
            HostAction::Withdraw {
                database: None,
                units: Vec::new(),
                text: None,
            }
            .into(),
        ] {
            assert_eq!(decode(&json!(request).to_string()).unwrap(), Some(request));
        }
    }

    #[test]
    fn unknown_requests_differ_from_invalid_ones() {
        for unknown in [
            r#"{"op":"later"}"#,
            r#"{"op":"host","act":{"act":"later"}}"#,
            r#"{"op":"volume","action":7}"#,
        ] {
            assert_eq!(decode(unknown).unwrap(), None);
        }
        for invalid in ["", "{}", r#"{"op":"install"}"#, r#"{"op":"host"}"#] {
            assert!(decode(invalid).is_err(), "{invalid}");
        }
        assert!(decode(r#"{"op":"leave"}"#).unwrap().is_some());

        let session = r#"{"op":"session","id":1,"act":{"act":"later"}}"#;
        assert!(
            serde_json::from_str::<Incoming>(session)
                .unwrap()
                .is_session()
        );
    }

    #[test]
    fn replies_keep_their_bytes() {
        assert_eq!(
            encode(&NodeReply::ConfigState(Default::default())),
            r#"{"active":"","is":"config-state","revisions":[]}"#
        );
        assert_eq!(
            encode(&failure!(No, "a", help = "b").into()),
            r#"{"is":"refused","reason":"a\nb"}"#
        );
        assert_eq!(
            encode(&NodeReply::Facts(Box::default())),
            concat!(
                r#"{"active":[],"busy":[],"clock":0,"clusters":[],"host":"","installed":[],"#,
                r#""is":"facts","key":null,"keywords":[],"knows_no_primary":false,"networks":[],"#,
                r#""runs":false,"standalone":false,"systemd":0,"taken":[],"text":null,"version":""}"#
            )
        );
    }
}
