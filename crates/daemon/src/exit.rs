//! The common `main` wrapper, which turns a result into an exit status.

pub use hotspare_os::{Exit, Failure};
use std::process::ExitCode;
use std::sync::OnceLock;

static VERSION: OnceLock<&str> = OnceLock::new();

/// Overrides the version that `--version` prints. Call it before [`run`].
pub fn set_version(version: &'static str) {
    let _ = VERSION.set(version);
}

/// Parses the arguments, runs `main`, prints any error to standard error, and returns the exit status.
pub fn run<A: clap::Parser>(main: impl FnOnce(A) -> Result<Exit, Failure>) -> ExitCode {
    let command = VERSION
        .get()
        .map_or_else(A::command, |version| A::command().version(*version));
    let args = match command
        .try_get_matches()
        .and_then(|matches| A::from_arg_matches(&matches))
    {
        Ok(args) => args,
        Err(error) => {
            if error.use_stderr() {
                let _ = error.print();
                return code(Exit::Usage);
            }
            let colours = std::io::IsTerminal::is_terminal(&std::io::stdout());
            let help = error.render();
            crate::print(if colours {
                help.ansi().to_string()
            } else {
                help.to_string()
            });
            return end(Ok(Exit::Done));
        }
    };
    let ended = crate::reload::shield_service().and_then(|()| main(args));
    crate::journal::flush();
    end(ended)
}

fn end(ended: Result<Exit, Failure>) -> ExitCode {
    let ended = match ended {
        Ok(Exit::Done) => crate::print::output_result().map(|()| Exit::Done),
        Ok(answer) => {
            // A non-zero status is itself the result, so an output error must not replace it.
            let _ = crate::print::output_result().inspect_err(|lost| say_error!("{lost}"));
            Ok(answer)
        }
        ended => ended,
    };
    match ended {
        Ok(exit) => code(exit),
        Err(failure) => {
            let name = std::env::args().next().unwrap_or_default();
            let name = name.rsplit('/').next().unwrap_or_default();
            say_error!("{name}: {failure}");
            code(failure.exit)
        }
    }
}

fn code(exit: Exit) -> ExitCode {
    ExitCode::from(u8::try_from(exit as i32).expect("exit codes are small"))
}

/// Returns the exit status for a yes-or-no result.
#[must_use]
pub fn yes_or_no(yes: bool) -> Exit {
    if yes { Exit::Done } else { Exit::No }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_statuses_are_stable() {
        let codes = [
            (Exit::Done, 0),
            (Exit::No, 1),
            (Exit::Usage, 64),
            (Exit::DataErr, 65),
            (Exit::Unavailable, 69),
            (Exit::Software, 70),
            (Exit::OsErr, 71),
            (Exit::CantCreate, 73),
            (Exit::IoErr, 74),
            (Exit::TempFail, 75),
            (Exit::Protocol, 76),
            (Exit::NoPerm, 77),
            (Exit::Config, 78),
        ];
        codes
            .into_iter()
            .for_each(|(exit, number)| assert_eq!(exit as i32, number, "{exit:?}"));
    }
}
