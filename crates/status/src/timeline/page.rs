//! Renders a timeline as a self-contained HTML page.

use super::{Timeline, TimelineEvent};
use std::fmt::Write;

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;color:#1b1f24;max-width:960px;margin:2em auto;padding:0 1em}\
h1{font-size:1.3em;margin:0 0 .2em}p{margin:.2em 0 1em}svg{width:100%;height:auto}table{border-collapse:collapse;width:100%}\
td,th{text-align:left;padding:.25em .8em .25em 0;border-bottom:1px solid #d8dee4;vertical-align:top}td:first-child{text-align:right;white-space:nowrap;\
font-variant-numeric:tabular-nums}th{font-weight:600}small{color:#59636e}\
@media(prefers-color-scheme:dark){body{background:#0d1117;color:#e6edf3}td,th{border-color:#30363d}svg text{fill:#e6edf3}small{color:#9198a1}}";
/// Chart dimensions in SVG user units.
const LEFT: f64 = 110.0;
const WIDTH: f64 = 940.0;
const LANE: f64 = 44.0;

pub fn render(timeline: &Timeline) -> String {
    let title = escape(&timeline.title());
    let mut text = format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><meta \
         name=\"viewport\" \
         content=\"width=device-width\"><title>{title}</title><style>{STYLE}</style>\n<h1>{title}</h1>\n<p>{}</p>\n{}\n<p><small>Green: \
         running. Yellow: starting. Red: \
         outage.</small></p>\n<table><tr><th>ms<th>node<th>event\n",
        escape(&timeline.summary()),
        chart(timeline)
    );
    for TimelineEvent { ms, node, what } in &timeline.timeline_events {
        let _ = writeln!(text, "<tr><td>{ms}<td>{}<td>{}", escape(node), escape(what));
    }
    text.push_str("</table>\n");
    if !timeline.away.is_empty() {
        let _ = writeln!(
            text,
            "<p><small>Journal unavailable: {}.</small></p>",
            escape(&timeline.away.join(", "))
        );
    }
    text + "</html>\n"
}

/// Draws one lane per node, with bars for the group's state and a dot for each event.
fn chart(timeline: &Timeline) -> String {
    let events = &timeline.timeline_events;
    let primaries = [&timeline.from, &timeline.to]
        .into_iter()
        .filter(|name| !name.is_empty());
    let lanes = crate::verdict::unique(primaries.chain(events.iter().map(|event| &event.node)));

    let last = events
        .iter()
        .map(|event| event.ms)
        .max()
        .unwrap_or_default()
        .max(1);
    let whole = to_float(last);
    let margin = whole * 0.12;
    let x = |ms: f64| LEFT + (ms + margin) / (whole + 2.0 * margin) * (WIDTH - LEFT);
    let bottom = lanes.len() as f64 * LANE + 8.0;
    let height = bottom + 32.0;
    let mut text = format!(
        "<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"{}\">\n",
        escape(&timeline.summary())
    );

    let granted = to_float(i64::try_from(timeline.granted_ms).unwrap_or(last));
    let up = timeline
        .out_ms
        .map_or(whole, |ms| to_float(i64::try_from(ms).unwrap_or(last)));
    // Shade the outage.
    let _ = writeln!(
        text,
        "<rect x=\"{:.1}\" y=\"4\" width=\"{:.1}\" height=\"{:.1}\" fill=\"#cf222e\" opacity=\".12\"/>",
        x(0.0),
        x(up) - x(0.0),
        bottom - 4.0
    );

    for (n, name) in lanes.into_iter().enumerate() {
        let y = n as f64 * LANE + 14.0;
        let mut bar = |from: f64, to: f64, colour: &str, words: &str| {
            let from = from.max(LEFT);
            let to = to.min(WIDTH);
            let _ = writeln!(
                text,
                "<rect x=\"{from:.1}\" y=\"{y:.1}\" width=\"{:.1}\" height=\"20\" rx=\"3\" fill=\"{colour}\"><title>{words}</title></rect>",
                (to - from).max(2.0)
            );
        };
        if *name == timeline.from {
            bar(LEFT, x(0.0), "#2da44e", "running");
        }
        if *name == timeline.to {
            bar(x(granted), x(up), "#d4a72c", "starting");
            if timeline.out_ms.is_some() {
                bar(x(up), WIDTH, "#2da44e", "running");
            }
        }
        let _ = writeln!(
            text,
            "<text x=\"0\" y=\"{:.1}\" font-size=\"15\">{}</text>",
            y + 15.0,
            escape(name)
        );

        for event in events.iter().filter(|event| event.node == *name) {
            let _ = writeln!(
                text,
                "<circle cx=\"{:.1}\" cy=\"{:.1}\" r=\"4\" fill=\"#0969da\" stroke=\"#fff\"><title>{} ms: {}</title></circle>",
                x(to_float(event.ms)),
                y + 10.0,
                event.ms,
                escape(&event.what)
            );
        }
    }

    for (ms, words) in [(0.0, "0".to_owned()), (up, format!("{up:.0} ms"))] {
        let _ = writeln!(
            text,
            "<text x=\"{:.1}\" y=\"{:.1}\" font-size=\"13\" text-anchor=\"middle\">{words}</text>",
            x(ms),
            bottom + 18.0
        );
    }
    text + "</svg>"
}

/// Converts milliseconds to a float, clamping negative values to zero.
fn to_float(ms: i64) -> f64 {
    std::time::Duration::from_millis(ms.max(0).unsigned_abs()).as_secs_f64() * 1000.0
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
