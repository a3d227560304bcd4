//! Forwards the heartbeat daemon's findings about lossy and slow links to each group.

use super::{Outcome, Watched};
use crate::events::GroupEvent;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::heartbeat::Health;
use hotspare_daemon::clock;
use hotspare_ipc::status::links::{self, HEAVY_LOSS_PERCENT, LinkQuality, LinkStatus};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Leaves room for other reasons in a candidate report.
const REASONS_MAX: usize = 2;

/// Reports the bad links to each group's voters and candidates whenever they change. It blocks.
pub async fn observe(groups: Vec<Watched>, voters: Vec<String>) -> Outcome {
    let mut reported = vec![None; groups.len()];
    while groups.iter().any(|it| it.is_current()) {
        clock::sleep_until(clock::now().next_turn(POLL_INTERVAL).boot);
        // Heartbeats are optional, and `hotspare status` reports a daemon that does not reply.
        let links = links::query(POLL_INTERVAL).unwrap_or_default();
        for (group, last) in groups.iter().zip(&mut reported) {
            let found = reasons(&links, &[&group.config.candidates[..], &voters].concat());
            if last.replace(found.clone()).as_ref() != Some(&found) {
                group.report(GroupEvent::BadLinks(found)).await?;
            }
        }
    }
    Ok(())
}

/// Names the bad links to `nodes`. Votes use all links at once, so one good link makes the others a mere notice.
fn reasons(links: &[LinkStatus], nodes: &[String]) -> Vec<Reason> {
    let working = || {
        let working = links
            .iter()
            .filter(|link| link.state <= Health::Suspect && nodes.contains(&link.peer));
        working.filter_map(|link| Some((link, link.quality?)))
    };
    let is_heavy = |quality: LinkQuality| quality.loss_percent >= Some(HEAVY_LOSS_PERCENT);
    // On a lossy link, the peer misses our heartbeats now and then, although the link works.
    let is_one_way =
        |link: &LinkStatus, quality: LinkQuality| !link.hears_us && quality.loss_percent.is_none();

    let reasons = working().filter_map(|(link, quality)| {
        let text = format!("link {} to {} {}", link.link, link.peer, quality.problem()?);
        let mut siblings = working().filter(|(other, _)| other.peer == link.peer);
        let all_lossy = is_heavy(quality)
            && siblings.all(|(other, its)| is_heavy(its) || is_one_way(other, its));
        Some(Reason::new(
            if all_lossy {
                Cause::LinkQuality
            } else {
                Cause::Notice
            },
            text,
        ))
    });

    let mut reasons: Vec<Reason> = reasons.collect();
    reasons.sort_by_key(|reason| reason.cause == Cause::Notice);
    reasons.truncate(REASONS_MAX);
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn causes(links: &[(&str, &str, Option<u64>)]) -> Vec<Cause> {
        let links = links.iter().map(|(peer, state, loss)| {
            let hears_us = *state != "one-way";
            let state = if hears_us { *state } else { "alive" };
            let quality = json!({"loss_percent": loss, "slow": false});
            json!({"peer": peer, "link": "192.0.2.2", "state": state, "hears_us": hears_us, "quality": quality})
        });
        let links: Vec<LinkStatus> = serde_json::from_value(links.collect()).unwrap();
        reasons(&links, &["beta".into()])
            .iter()
            .map(|reason| reason.cause)
            .collect()
    }

    #[test]
    fn only_heavy_loss_without_an_alternative_degrades_the_group() {
        let lossy = ("beta", "alive", Some(30));
        assert_eq!(causes(&[lossy, ("beta", "alive", None)]), [Cause::Notice]);
        assert_eq!(
            causes(&[lossy, ("beta", "dead", None)]),
            [Cause::LinkQuality]
        );
        assert_eq!(
            causes(&[lossy, ("beta", "one-way", None)]),
            [Cause::LinkQuality]
        );
        assert_eq!(causes(&[("beta", "one-way", Some(3))]), [Cause::Notice]);
        assert_eq!(causes(&[("beta", "alive", Some(3))]), [Cause::Notice]);
        assert_eq!(
            causes(&[("beta", "dead", Some(30)), ("unrelated", "alive", Some(30))]),
            []
        );
    }
}
