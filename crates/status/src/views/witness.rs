//! `hotspare status --verbose` on a witness: the arbiter's view.

use hotspare_core::membership::Phase;
use hotspare_ipc::status::voter::{ClusterStatus, VoterGroup, VotingState};
use hotspare_ui::color::Paint;
use std::fmt::Write;

#[must_use]
pub fn render(clusters: &[ClusterStatus], colour: bool) -> String {
    let paint = Paint(colour);
    let mut text = String::new();
    for status in clusters {
        let _ = writeln!(
            text,
            "cluster {}, seen from {} (voter)",
            paint.bold(&status.cluster),
            paint.bold(&status.node)
        );
        for group in &status.groups {
            render_group(group, &paint, &mut text);
        }
    }
    text
}

fn render_group(group: &VoterGroup, paint: &Paint, text: &mut String) {
    let state = match &group.state {
        VotingState::Refused { refused } => paint.bad(&format!("not voting: {refused}")),
        VotingState::Joining { waits_for, .. } if waits_for.is_empty() => {
            paint.warn("not voting yet: learning from the other voters for 66 s")
        }
        VotingState::Joining { waits_for, .. } => paint.warn(&format!(
            "not voting yet: waiting for {}",
            waits_for.join(", ")
        )),
        VotingState::Voting(record) => match record.voter_change {
            _ if record.quarantine => {
                paint.warn("quarantined after a restart until earlier leases have expired")
            }
            Some(Phase::Old) => "voting with the previous voters".into(),
            Some(Phase::Sealed) => "voting with the joint list".into(),
            Some(Phase::New) | None => "voting".into(),
        },
    };
    let _ = writeln!(text, "\n{}  {state}", paint.bold(&group.name));

    let Some(record) = group.record() else { return };
    let epoch = record.epoch;
    let left = record
        .left_ms
        .map_or_default(|ms| format!(", lease {ms} ms left"));
    let holder_text = match (&record.holder, &record.recorded) {
        (Some(holder), _) => paint.bold(holder),
        (None, Some(last)) => format!("{}; the last was {last}", paint.bold("none")),
        (None, None) => paint.bold("none"),
    };
    let _ = writeln!(text, "  primary     {holder_text} (epoch {epoch}{left})");
    let copies = record.copies.join(", ");
    if !copies.is_empty() {
        let _ = writeln!(text, "  in sync     {copies}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_every_voter_state() {
        let output = r#"[{"cluster":"shop","node":"witness","groups":[
            {"name":"default","epoch":7,"recorded":"beta","copies":["alpha","beta"],"holder":"beta","left_ms":1500,"quarantine":false},
            {"name":"mail","epoch":3,"recorded":"alpha","copies":[],"holder":null,"left_ms":null,"quarantine":true},
            {"name":"new","joining":"fresh","waits_for":["alpha"]},
            {"name":"odd","refused":"other voters"}]}]"#;
        let expected = "\
cluster shop, seen from witness (voter)

default  voting
  primary     beta (epoch 7, lease 1500 ms left)
  in sync     alpha, beta

mail  quarantined after a restart until earlier leases have expired
  primary     none; the last was alpha (epoch 3)

new  not voting yet: waiting for alpha

odd  not voting: other voters
";
        assert_eq!(
            render(&serde_json::from_str::<Vec<_>>(output).unwrap(), false),
            expected
        );
    }
}
