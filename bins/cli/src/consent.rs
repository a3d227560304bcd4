//! Keeps a script from destroying data or overruling the cluster unless it passes `--yes`.

use hotspare_os::prelude::*;
use hotspare_ui::args::{Command, VolumeCommand};
use hotspare_ui::prompt::{command_with, is_interactive};

/// Fails if `command` would have to ask for consent, but has no terminal.
pub fn check(command: &Command) -> Result {
    let Some(effect) = unconfirmed_effect(command).filter(|_| !is_interactive()) else {
        return Ok(());
    };
    fail!(
        Usage,
        "no changes were made: this command {effect}, and there is no terminal to confirm that",
        help = "To confirm it, run: {}",
        command_with("--yes")
    );
}

/// Describes what the command destroys or overrules, unless it has `--yes` or `--dry-run`.
fn unconfirmed_effect(command: &Command) -> Option<&'static str> {
    const ERASES: &str = "erases disks";
    let (effect, needs_no_answer) = match command {
        Command::Dissolve {
            confirmation: it, ..
        } => ("dissolves the cluster", it.yes || it.dry_run),
        // These two only undo an override.
        Command::Force(args) if args.back.is_some() || args.vote => return None,
        Command::Force(args) => ("overrules the cluster", args.yes || args.dry_run),
        Command::Setup(args) if args.data.overwrite => (ERASES, args.yes || args.dry_run),
        Command::Volume {
            command: Some(command),
            ..
        } => {
            let effect = match command {
                VolumeCommand::Restore { .. } => "replaces the volume's data",
                VolumeCommand::Remove { discard: true, .. } => "abandons the volume's data",
                VolumeCommand::Add { data, .. } if data.overwrite => ERASES,
                VolumeCommand::ReplaceDisk {
                    overwrite: true, ..
                } => ERASES,
                _ => return None,
            };
            let confirmation = command.confirmation();
            (effect, confirmation.yes || confirmation.dry_run)
        }
        _ => return None,
    };
    (!needs_no_answer).then_some(effect)
}
