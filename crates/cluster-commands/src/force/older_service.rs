//! `hotspare force --older-service`: lets this node start its packages on data that newer ones have used.

use super::{approve, load, log, validate_reason};
use hotspare_core::eligibility::Cause;
use hotspare_daemon::{identity, say};
use hotspare_local_node::control::group_status;
use hotspare_nixos_state::{Manifest, Spec};
use hotspare_os::{files, prelude::*};
use hotspare_ui::args::Confirmation;

pub fn accept(group: &str, reason: &str, confirmation: Confirmation) -> Result<Exit> {
    let me = identity::this_node(&load()?, None)?.name.clone();
    validate_reason(reason, "state why the older version can read the data")?;
    ensure!(
        Spec::installed(group).is_none(),
        No,
        "cannot start an older service of {group}: NixOS records its version on the volume",
        help = "Deploy the newer version to {me}."
    );

    let check = || {
        let Some(status) = group_status(group) else {
            fail!(No, "{me} is not a running candidate of {group}");
        };
        if let Some(holder) = status.holder {
            fail!(
                No,
                "{group} still runs on {holder}",
                help = "Upgrade the service on {me}, or downgrade it on {holder}."
            );
        }
        let own = status.candidates.into_iter().filter(|it| it.name == me);
        let mut reasons = own.flat_map(|it| it.reasons).flatten();
        match reasons.find(|it| it.cause == Cause::OlderService) {
            Some(reason) => Ok(reason.text),
            None => fail!(
                No,
                "the service of {group} on {me} is not older than its data"
            ),
        }
    };
    let problem = check()?;
    let plan = format!(
        "{me}: {problem}.\nThe older version will start instead, and may damage data that the newer one has migrated.\n"
    );
    if approve(confirmation, &plan, check)? {
        let record = Manifest::record_path(group);
        files::remove(&record).cannot(Exit::IoErr, "remove", &record)?;
        log(
            &format!("let an older service of {group} start"),
            reason,
            "",
        );
        say!("{me} no longer waits for a newer version. For details, run: hotspare status");
    }
    Ok(Exit::Done)
}
