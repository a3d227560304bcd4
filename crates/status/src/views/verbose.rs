//! `hotspare status --verbose`: the lease client's detailed view of each group.

use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_ipc::{GroupStatus, NodeStatus, Role};
use hotspare_ui::color::Paint;
use std::fmt::Write;

/// Renders `status` with unapplied configuration changes, blocked writes per group and the local watchdogs.
#[must_use]
pub fn render(
    status: &NodeStatus,
    pending: &[String],
    waits: &[(String, String)],
    watchdogs: &[Watchdog],
    colour: bool,
) -> String {
    let paint = Paint(colour);
    let mut text = format!(
        "cluster {}, seen from {}\n",
        paint.bold(&status.cluster),
        paint.bold(&status.node)
    );
    if status.paused {
        // The operator may have to choose a replica first, which the verdict explains.
        let is_data_down = status
            .groups
            .iter()
            .any(|group| group.holder.is_none() && !group.copies.is_empty());
        let hint = if is_data_down {
            ""
        } else {
            " (hotspare resume)"
        };
        let _ = writeln!(
            text,
            "{}",
            paint.warn(&format!("paused: automatic failover is disabled{hint}"))
        );
    }
    for line in pending {
        let _ = writeln!(text, "{}", paint.warn(&format!("pending: {line}")));
    }

    for group in &status.groups {
        text.push('\n');
        render_group(group, &paint, &mut text);
        for (_, line) in waits.iter().filter(|(name, _)| *name == group.name) {
            let _ = writeln!(text, "  {}", paint.bad(line));
        }
    }

    if !status.fences.is_empty() || !watchdogs.is_empty() {
        text.push('\n');
    }
    if !watchdogs.is_empty() {
        let (armed, words) = watchdog::summary(watchdogs);
        let _ = writeln!(
            text,
            "self   {}",
            if armed { words } else { paint.warn(&words) }
        );
    }
    for line in &status.fences {
        let found = match (line.tried_s, line.wrong.as_slice()) {
            _ if line.in_progress => paint.bad("fencing in progress"),
            (None, _) => paint.warn("fence devices not tested since boot (hotspare-fence test)"),
            (Some(ago), []) => format!("can be fenced (tested {} ago)", format_age(ago)),
            (Some(ago), wrong) => paint.bad(&format!(
                "fence devices failed their test {} ago: {}",
                format_age(ago),
                wrong.join("; ")
            )),
        };
        let _ = writeln!(text, "fence  {}: {found}", line.node);
    }

    if status.groups.is_empty() {
        text.push_str("\nthis node is not a candidate of any group\n");
    }
    text
}

fn render_group(group: &GroupStatus, paint: &Paint, text: &mut String) {
    let role = match group.role {
        Role::Primary => paint.good("primary"),
        Role::Standby | Role::Lock | Role::Holder => group.role.as_str().into(),
        other => paint.warn(other.as_str()),
    };
    let summary = &group.summary;
    let _ = writeln!(text, "{}  {role}: {summary}", paint.bold(&group.name));

    let holder = group.holder.as_deref().unwrap_or("none");
    let left = group
        .left_ms
        .map_or_default(|ms| format!(", lease {ms} of {} ms left", group.lease_ms));
    let _ = writeln!(
        text,
        "  primary     {} (epoch {}{left})",
        paint.bold(holder),
        group.epoch
    );
    if !group.why.is_empty() {
        let _ = writeln!(text, "  last event  {}", group.why);
    }
    let _ = writeln!(text, "  votes       {}", describe_votes(group, paint));

    let candidates: Vec<_> = group
        .candidates
        .iter()
        .map(|candidate| match (candidate.holder, candidate.ready) {
            (true, _) => format!("{} (primary)", candidate.name),
            (false, true) => format!("{} (ready)", candidate.name),
            (false, false) => paint.warn(&format!("{} (not ready)", candidate.name)),
        })
        .collect();
    let _ = writeln!(text, "  candidates  {}", candidates.join(", "));

    if !group.units.is_empty() || !group.addresses.is_empty() {
        let shown = |unit: &String| match group.stopped.contains(unit) {
            true => paint.bad(&format!("{unit} (stopped)")),
            false => unit.clone(),
        };
        let all: Vec<_> = group
            .units
            .iter()
            .map(shown)
            .chain(group.addresses.iter().cloned())
            .collect();
        let _ = writeln!(text, "  resources   {}", all.join(", "));
    }

    for checked in group
        .reachability
        .iter()
        .flat_map(|observed| &observed.addresses)
    {
        let up = checked
            .reachable_from
            .iter()
            .map(|node| format!("reachable from {node}"));
        let down = checked
            .unreachable_from
            .iter()
            .map(|node| paint.bad(&format!("unreachable from {node}")));
        let results = up.chain(down).collect::<Vec<_>>().join(", ");
        let results = if results.is_empty() {
            "not checked by any other node"
        } else {
            &results
        };
        let _ = writeln!(text, "  address     {}: {results}", checked.address);
    }

    if !group.copies.is_empty() {
        let _ = writeln!(text, "  in sync     {}", group.copies.join(", "));
    }
    let _ = writeln!(
        text,
        "  if this node failed now: {}",
        group.if_this_node_died
    );
}

fn describe_votes(group: &GroupStatus, paint: &Paint) -> String {
    let voters: Vec<_> = group
        .voters
        .iter()
        .map(|voter| match (voter.answering, voter.silent_ms) {
            _ if voter.refuses => paint.bad(&format!("{} (different voter list)", voter.name)),
            (true, _) => voter.name.clone(),
            (false, Some(ms)) => paint.warn(&format!(
                "{} (unreachable for {:.1} s)",
                voter.name,
                std::time::Duration::from_millis(ms).as_secs_f64()
            )),
            (false, None) => paint.warn(&format!("{} (never seen)", voter.name)),
        })
        .collect();

    let answering = group.voters.iter().filter(|voter| voter.answering).count();
    let quorum = if group.quorum {
        "quorum".into()
    } else {
        paint.bad("NO QUORUM")
    };
    let all = group.voters.len();
    let few = if answering < all {
        paint.warn(&format!("; {answering} of {all} reachable"))
    } else {
        String::new()
    };
    format!("{} ({quorum}){few}", voters.join(", "))
}

fn format_age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::{CandidateSummary, FenceStatus, VoterSummary};

    #[test]
    fn renders_every_section() {
        let voter = |name: &str, answering| VoterSummary {
            name: name.into(),
            answering,
            silent_ms: Some(4200),
            refuses: false,
        };
        let candidate = |name: &str, ready, holder| CandidateSummary {
            name: name.into(),
            ready,
            holder,
            silent_ms: None,
            reasons: None,
            evidence: None,
            serving: None,
            lacks_notifier: false,
        };
        let group = GroupStatus {
            summary: "stands by for beta".into(),
            stopping: None,
            paused: true,
            is_stopped: false,
            pin: None,
            depends_on: None,
            lease_margin_ms: None,
            name: "default".into(),
            role: Role::Standby,
            state: "stands by for beta".into(),
            holder: Some("beta".into()),
            epoch: 7,
            lease_ms: 1818,
            left_ms: Some(1500),
            quorum: true,
            voters: vec![
                voter("alpha", true),
                voter("beta", true),
                voter("witness", false),
            ],
            candidates: vec![
                candidate("alpha", true, false),
                candidate("beta", true, true),
            ],
            addresses: vec!["192.0.2.10/24@eth1".into()],
            units: vec!["nginx.service".into(), "web.service".into()],
            stopped: vec!["web.service".into()],
            copies: vec!["alpha".into(), "beta".into()],
            replicas: Vec::new(),
            if_this_node_died: "beta would lose its majority and stop".into(),
            reachability: None,
            why: "handed over to beta, which leads in epoch 7".into(),
        };
        let status = NodeStatus {
            cluster: "demo".into(),
            node: "alpha".into(),
            config: "0".into(),
            paused: true,
            groups: vec![group],
            fences: vec![FenceStatus {
                node: "beta".into(),
                in_progress: false,
                tried_s: Some(7300),
                wrong: Vec::new(),
            }],
            ..NodeStatus::default()
        };
        let expected = "\
cluster demo, seen from alpha
paused: automatic failover is disabled (hotspare resume)

default  standby: stands by for beta
  primary     beta (epoch 7, lease 1500 of 1818 ms left)
  last event  handed over to beta, which leads in epoch 7
  votes       alpha, beta, witness (unreachable for 4.2 s) (quorum); 2 of 3 reachable
  candidates  alpha (ready), beta (primary)
  resources   nginx.service, web.service (stopped), 192.0.2.10/24@eth1
  in sync     alpha, beta
  if this node failed now: beta would lose its majority and stop

fence  beta: can be fenced (tested 2 h ago)
";
        assert_eq!(render(&status, &[], &[], &[], false), expected);
        let waits = (
            "default".to_owned(),
            "writes to data wait for the copy on beta, for 1.2 s by now".to_owned(),
        );
        assert!(
            render(&status, &[], &[waits], &[], false)
                .contains("majority and stop\n  writes to data wait for")
        );
        let dog = Watchdog {
            name: "watchdog0".into(),
            identity: "softdog".into(),
            armed: true,
            timeout: std::time::Duration::from_secs(9),
        };
        assert!(
            render(&status, &[], &[], &[dog], false)
                .contains("\nself   watchdog0 (softdog) is armed: 9 s\nfence  beta")
        );
        assert!(
            render(&status, &["x has changed".into()], &[], &[], true)
                .contains("\x1b[33mpending: x has changed")
        );
    }
}
