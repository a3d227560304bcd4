//! The error type of all programs. Exit statuses are a stable interface and follow sysexits(3).

use std::fmt::{self, Display};
use std::path::Path;

pub type Result<T = (), E = Failure> = std::result::Result<T, E>;

/// The exit status of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success, or a positive answer.
    Done = 0,
    /// A negative answer.
    No = 1,
    /// A highly available service is not running.
    Down = 2,
    /// A monitoring check could not determine the state.
    Unknown = 3,
    Usage = 64,
    DataErr = 65,
    Unavailable = 69,
    Software = 70,
    OsErr = 71,
    CantCreate = 73,
    IoErr = 74,
    /// A temporary failure. Retrying may succeed.
    TempFail = 75,
    Protocol = 76,
    NoPerm = 77,
    Config = 78,
}

impl Exit {
    /// Returns a closure that turns an error into the failure "`what`: error".
    pub fn context<E: Display>(self, what: impl Display) -> impl FnOnce(E) -> Failure {
        move |error| Failure::new(self, error).prefix(what)
    }
}

/// An error with its exit status. It is displayed as the cause, with any advice on the next line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub exit: Exit,
    /// The operation, its object and the cause.
    pub message: String,
    /// How to fix it.
    pub help: Option<String>,
}

impl Failure {
    #[must_use]
    pub fn new(exit: Exit, message: impl Display) -> Self {
        Self {
            exit,
            message: message.to_string(),
            help: None,
        }
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.help {
            Some(help) => write!(f, "{}\n{help}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for Failure {}

impl From<hotspare_config::LoadError> for Failure {
    fn from(error: hotspare_config::LoadError) -> Self {
        Self::new(Exit::Config, error)
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.to_string()
    }
}

impl From<Failure> for std::io::Error {
    fn from(failure: Failure) -> Self {
        Self::other(failure)
    }
}

/// Changes one part of a [`Failure`], or of the failure in a [`Result`].
pub trait Annotate: Sized {
    #[must_use]
    fn annotate(self, change: impl FnOnce(&mut Failure)) -> Self;

    /// Puts "`what`: " before the cause.
    #[must_use]
    fn prefix(self, what: impl Display) -> Self {
        self.annotate(|failure| failure.message = format!("{what}: {}", failure.message))
    }

    /// Adds a line of advice.
    #[must_use]
    fn help(self, help: impl Display) -> Self {
        self.annotate(|failure| {
            failure.help = Some(match &failure.help {
                Some(earlier) => format!("{earlier}\n{help}"),
                None => help.to_string(),
            });
        })
    }

    /// Replaces the exit status.
    #[must_use]
    fn with_exit(self, exit: Exit) -> Self {
        self.annotate(|failure| failure.exit = exit)
    }
}

impl Annotate for Failure {
    fn annotate(mut self, change: impl FnOnce(&mut Failure)) -> Self {
        change(&mut self);
        self
    }
}

impl<T> Annotate for Result<T> {
    fn annotate(self, change: impl FnOnce(&mut Failure)) -> Self {
        self.map_err(|failure| failure.annotate(change))
    }
}

/// Turns another error, or `None`, into a [`Failure`].
pub trait Context<T>: Sized {
    /// Fails with "`what`: error", or with `what` alone for `None`.
    fn context(self, exit: Exit, what: impl Display) -> Result<T>;

    /// Fails with "cannot `verb` `path`: error".
    fn cannot(self, exit: Exit, verb: &str, path: impl AsRef<Path>) -> Result<T> {
        self.context(
            exit,
            format_args!("cannot {verb} {}", path.as_ref().display()),
        )
    }

    /// Fails with "cannot read `path`: error" and [`Exit::IoErr`].
    fn reading(self, path: impl AsRef<Path>) -> Result<T> {
        self.cannot(Exit::IoErr, "read", path)
    }

    /// Fails with "cannot write `path`: error" and [`Exit::CantCreate`].
    fn writing(self, path: impl AsRef<Path>) -> Result<T> {
        self.cannot(Exit::CantCreate, "write", path)
    }
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, exit: Exit, what: impl Display) -> Result<T> {
        self.map_err(exit.context(what))
    }
}

impl<T> Context<T> for Option<T> {
    fn context(self, exit: Exit, what: impl Display) -> Result<T> {
        self.ok_or_else(|| Failure::new(exit, what))
    }
}

/// Builds a [`Failure`] from the name of an [`Exit`] status, a formatted cause and optional formatted advice:
/// `failure!(Config, "{} is empty", path.display(), help = "Run: {command}")`.
#[macro_export]
macro_rules! failure {
    ($exit:ident, $format:literal $($rest:tt)*) => {
        $crate::failure!(@$exit [$format] $($rest)*)
    };
    // The internal rules move one argument at a time into the brackets, until `help` or the end.
    (@$exit:ident [$($cause:tt)*] $(,)?) => {
        $crate::Failure::new($crate::Exit::$exit, format!($($cause)*))
    };
    (@$exit:ident $cause:tt, help = $($help:tt)+) => {
        $crate::Annotate::help($crate::failure!(@$exit $cause), format!($($help)+))
    };
    (@$exit:ident [$($cause:tt)*], $argument:expr $(, $($rest:tt)*)?) => {
        $crate::failure!(@$exit [$($cause)*, $argument] $(, $($rest)*)?)
    };
}

/// Returns early with a [`failure!`].
#[macro_export]
macro_rules! fail {
    ($($failure:tt)+) => {
        return Err($crate::failure!($($failure)+))
    };
}

/// Returns early with a [`failure!`] unless the condition holds.
#[macro_export]
macro_rules! ensure {
    ($condition:expr, $($failure:tt)+) => {
        if !$condition {
            $crate::fail!($($failure)+);
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(count: u32) -> Result {
        ensure!(count > 0, Usage, "no nodes");
        ensure!(
            count > 2,
            Config,
            "{count} of {} {}",
            3,
            "voters",
            help = "Add {} to {count}.",
            3 - count,
        );
        Ok(())
    }

    #[test]
    fn advice_is_a_field_and_is_displayed_on_its_own_line() {
        assert_eq!(check(3), Ok(()));
        assert_eq!(check(0), Err(Failure::new(Exit::Usage, "no nodes")));

        let failure = check(2).prefix("alpha").help("Retry.").unwrap_err();
        assert_eq!(failure.exit, Exit::Config);
        assert_eq!(failure.message, "alpha: 2 of 3 voters");
        assert_eq!(
            failure.to_string(),
            "alpha: 2 of 3 voters\nAdd 1 to 2.\nRetry."
        );
    }

    #[test]
    fn context_names_the_operation() {
        assert_eq!(
            Err::<(), _>("full").writing("/a"),
            Err(failure!(CantCreate, "cannot write /a: full"))
        );
        assert_eq!(
            None::<()>.context(Exit::No, "no key"),
            Err(failure!(No, "no key"))
        );
    }
}
