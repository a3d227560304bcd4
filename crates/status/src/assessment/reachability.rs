//! Assesses what the other nodes observe of a group's addresses.

use crate::group::GroupState;
use crate::verdict::Diagnosis;
use hotspare_core::eligibility::Cause;
use hotspare_ipc::reachability::AddressReachability;
use hotspare_ui::format::span;

pub fn assess(state: &GroupState) -> Vec<Diagnosis> {
    // During a deployment, the others can still check an address that the primary has dropped.
    let mut reasons = state
        .candidates
        .iter()
        .flat_map(|it| it.reasons.iter().flatten());
    if reasons.any(|it| it.cause == Cause::ConfigDiffers) {
        return Vec::new();
    }
    outage(state).into_iter().chain(warnings(state)).collect()
}

/// Reports addresses that no observer reaches.
fn outage(state: &GroupState) -> Option<Diagnosis> {
    let observed = state.observations()?;
    let name = &state.group.name;
    let on = &observed.primary;
    let unreachable = observed
        .addresses
        .iter()
        .filter(|address| address.reachable == Some(false));
    let mut why: Vec<String> = unreachable.map(describe).collect();
    if why.is_empty() {
        return None;
    }

    let isolated = observed.isolated.contains(on);
    why.extend(isolated.then(|| format!("{on} has lost the service network")));
    let next = Some(if isolated {
        format!("check the cable, switch port and VLAN of {on}")
    } else {
        format!("check the service network and the firewall of {on}")
    });

    let finding = if !isolated
        && observed
            .addresses
            .iter()
            .any(|address| address.reachable == Some(true))
    {
        finding!(
            PartlyUnreachable,
            "{name} runs on {on}, but not all of its addresses are reachable"
        )
    } else {
        let duration = observed
            .outage_ms
            .map_or_default(|ms| format!(" (for {})", span(ms)));
        finding!(Unreachable, "{name} is unreachable on {on}{duration}")
    };
    Some(finding.on(on).because(why).advise(next))
}

/// Returns warnings about failing checks that do not amount to an outage.
fn warnings(state: &GroupState) -> Vec<Diagnosis> {
    let Some(observed) = state.observations() else {
        return Vec::new();
    };

    let mut findings = Vec::new();
    for address in &observed.addresses {
        let text = describe(address);
        findings.push(match address.reachable {
            _ if address
                .unreachable_from
                .iter()
                .all(|node| observed.isolated.contains(node)) =>
            {
                continue;
            }
            Some(false) => continue,
            Some(true) => finding!(
                Warning,
                "{text}, but reachable from {}",
                address.reachable_from.join(" and ")
            ),
            None => finding!(Warning, "{text}; a firewall may be blocking the check, or a new address may await a switchover"),
        });
    }
    findings
}

fn describe(address: &AddressReachability) -> String {
    format!(
        "{} is unreachable from {}",
        address.address,
        address.unreachable_from.join(" and ")
    )
}
