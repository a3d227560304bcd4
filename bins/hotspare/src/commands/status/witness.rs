//! `hotspare status --verbose` on a witness: the arbiter's view.

use crate::ui::color::Paint;
use serde_json::Value;
use std::fmt::Write;

/// Renders the arbiter's JSON status. Unrecognised input is returned unchanged.
#[must_use]
pub fn render(output: &str, colour: bool) -> String {
    let Ok(Value::Array(clusters)) = serde_json::from_str(output) else { return output.to_owned() };
    let (paint, mut text) = (Paint(colour), String::new());
    for cluster in &clusters {
        let (name, node) = (word(&cluster["cluster"]), word(&cluster["node"]));
        let _ = writeln!(text, "cluster {}, seen from {} (voter)", paint.bold(name), paint.bold(node));
        for group in cluster["groups"].as_array().into_iter().flatten() {
            render_group(group, &paint, &mut text);
        }
    }
    text
}

fn word(value: &Value) -> &str {
    value.as_str().unwrap_or("?")
}

fn names(value: &Value) -> String {
    value.as_array().into_iter().flatten().map(word).collect::<Vec<_>>().join(", ")
}

fn render_group(group: &Value, paint: &Paint, text: &mut String) {
    let waits = names(&group["waits_for"]);
    let state = match (&group["refused"], &group["joining"]) {
        (Value::String(why), _) => paint.bad(&format!("not voting: {why}")),
        (_, Value::String(_)) if waits.is_empty() => {
            paint.warn("not voting yet: learning from the other voters for 66 s")
        }
        (_, Value::String(_)) => paint.warn(&format!("not voting yet: waiting for {waits}")),
        _ if group["quarantine"] == true => paint.warn("quarantined after a restart until earlier leases have expired"),
        _ if group["voter_change"] == "old" => "voting with the previous voters".into(),
        _ if group["voter_change"] == "sealed" => "voting with the joint list".into(),
        _ => "voting".into(),
    };
    let _ = writeln!(text, "\n{}  {state}", paint.bold(word(&group["name"])));
    let Some(epoch) = group["epoch"].as_u64() else { return };
    let left = group["left_ms"].as_u64().map(|ms| format!(", lease {ms} ms left")).unwrap_or_default();
    let leads = match (group["holder"].as_str(), group["recorded"].as_str()) {
        (Some(holder), _) => paint.bold(holder),
        (None, Some(last)) => format!("{}; the last was {last}", paint.bold("none")),
        (None, None) => paint.bold("none"),
    };
    let _ = writeln!(text, "  primary     {leads} (epoch {epoch}{left})");
    let copies = names(&group["copies"]);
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
        assert_eq!(render(output, false), expected);
        assert_eq!(render("what?", false), "what?");
    }
}
