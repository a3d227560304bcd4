//! Confirmation prompts.

use crate::args::Confirmation;
use hotspare_daemon::say_error;
use hotspare_daemon::{escape_controls, print};
use hotspare_os::prelude::*;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;

/// Checks whether a user can answer questions. Where the output goes does not matter.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal()
}

/// Writes to the terminal that provides the input. That descriptor may be read-only.
fn show_on_terminal(text: &str) {
    let write = |mut terminal: File| terminal.write_all(escape_controls(text, true).as_bytes());
    let _ = (io::stdin()
        .as_fd()
        .try_clone_to_owned()
        .and_then(|input| write(input.into())))
    .or_else(|_| File::options().write(true).open("/dev/tty").and_then(write));
}

/// Repeats a printed plan on the terminal if the output goes to a file. A pipe, as to tee, normally shows it.
pub fn reveal(plan: &str) {
    let is_piped =
        std::fs::metadata("/dev/stdout").is_ok_and(|output| output.file_type().is_fifo());
    if is_interactive() && !io::stdout().is_terminal() && !is_piped {
        show_on_terminal(plan);
    }
}

/// Prints how to undo a change that was made without `--yes` and without a question.
pub fn explain_undo(yes: bool, text: &str) {
    if !yes && !is_interactive() {
        say_error!("{text}");
    }
}

/// Renders the running command with more options.
pub fn command_with(options: &str) -> String {
    let given = std::env::args().skip(1);
    let words = given.map(|word| format!(" {}", hotspare_daemon::shell_quote(&word)));
    format!("hotspare{} {options}", String::from_iter(words))
}

/// Asks a question on the terminal, and returns the trimmed answer.
pub fn ask(question: &str) -> Result<String> {
    if !io::stderr().is_terminal() {
        show_on_terminal(&format!("{question}\n"));
    }
    // Through a pipe, this copy is certain to appear after the plan.
    hotspare_daemon::print_error(format_args!("{question} "));
    let mut answer = String::new();
    io::stdin()
        .read_line(&mut answer)
        .context(Exit::IoErr, "cannot read the answer")?;
    Ok(answer.trim().to_owned())
}

/// Asks for confirmation on a terminal. Without a terminal the answer is yes.
pub fn confirm(question: &str) -> Result {
    if !is_interactive() {
        return Ok(());
    }
    match ask(&format!("{question} [y/N]"))?.to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => fail!(No, "no changes were made"),
    }
}

impl Confirmation {
    pub const YES: Confirmation = Confirmation {
        dry_run: false,
        yes: true,
    };

    /// Returns whether to do what `action` describes, for a command that asks no question.
    pub fn proceeds(self, is_change: bool, action: &str) -> bool {
        crate::outcome::note_change(is_change);
        if !is_change {
            print(format!("no need to {action}\n"));
        } else if self.dry_run {
            print(format!("would {action}\n"));
        }
        is_change && !self.dry_run
    }

    /// Prints `plan` and returns whether to carry it out. Fails if the user declines.
    pub fn approve(self, plan: &str) -> Result<bool> {
        crate::outcome::note_change(true);
        print(plan);
        if !self.dry_run && !self.yes {
            reveal(plan);
            confirm("Continue?")?;
        }
        Ok(!self.dry_run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs itself on a pseudo-terminal, where it declines.
    #[test]
    fn redirected_output_does_not_skip_the_question() {
        if std::env::var_os("PROMPT_TEST").is_some() {
            assert!(
                Confirmation {
                    dry_run: false,
                    yes: false
                }
                .approve("the plan\n")
                .is_err()
            );
            return show_on_terminal("declined\n");
        }
        for redirection in [
            "",
            "2>&1 | cat",
            "2>/dev/null",
            ">/dev/null 2>&1",
            "</dev/tty >/dev/null 2>&1",
        ] {
            let command = format!("\"$PROMPT_TEST\" redirected_output_does_not_skip {redirection}");
            let mut script = assert_cmd::Command::new("script");
            script
                .env("PROMPT_TEST", std::env::current_exe().unwrap())
                .env("SHELL", "/bin/sh");
            let output = script
                .args(["-qc", &command, "/dev/null"])
                .write_stdin("n\n")
                .output()
                .unwrap();
            let screen = String::from_utf8_lossy(&output.stdout);
            assert!(
                ["the plan", "Continue? [y/N]", "declined"]
                    .iter()
                    .all(|it| screen.contains(it)),
                "{command}: {screen}"
            );
        }
    }
}
