//! Turns the values of `--probe`, `--uplink` and `--check` into lines of the configuration.

use hotspare_config::{Config, Group, quoted};
use hotspare_daemon::identity;
use hotspare_os::prelude::*;
use hotspare_rollout::lines::quoted_list;
use hotspare_ui::args::GroupOptions;
use hotspare_wire::Key;
use std::net::IpAddr;

const TYPES: [&str; 4] = ["http", "tcp", "ping", "exec"];

/// A valid `probe`, `uplink` or `check` line.
pub struct ProbeLine {
    pub text: String,
    /// A group that has only this check.
    group: Group,
}

impl ProbeLine {
    pub fn parse_all(options: &GroupOptions) -> Result<Vec<ProbeLine>> {
        [
            ("probe", &options.probe),
            ("uplink", &options.uplink),
            ("check", &options.check),
        ]
        .into_iter()
        .flat_map(|(keyword, values)| {
            values
                .iter()
                .map(move |value| ProbeLine::parse(keyword, value))
        })
        .collect()
    }

    /// Validates `value` by the rules of the configuration, in a minimal cluster.
    fn parse(keyword: &str, value: &str) -> Result<ProbeLine> {
        let invalid = |cause: &str| failure!(Usage, "invalid --{keyword} {value:?}: {cause}");
        let text = render(keyword, value).map_err(invalid)?;

        let (_, key) = identity::format_key(&Key::generate());
        let cluster = format!(
            "cluster \"a\"\nnode \"a\" key=\"{key}\" {{ link \"192.0.2.1\"; }}\n\
             group \"a\" {{ candidates \"a\"; unit \"a.service\"; {text}; }}\n"
        );
        match Config::parse(keyword, &cluster) {
            Ok(mut config) => Ok(ProbeLine {
                text,
                group: config.groups.remove(0),
            }),
            Err(found) => Err(invalid(&format!(
                "{}\nhelp: {}",
                found.problems[0], found.problems[0].help
            ))),
        }
    }

    pub fn is_in(&self, group: &Group) -> bool {
        self.group
            .probes
            .iter()
            .all(|probe| group.probes.contains(probe))
            && self
                .group
                .uplinks
                .iter()
                .all(|uplink| group.uplinks.contains(uplink))
            && self
                .group
                .checks
                .iter()
                .all(|check| group.checks.contains(check))
    }
}

/// Renders `[TYPE] TARGET [ARGUMENT...] [SETTING=VALUE...]` as KDL.
fn render(keyword: &str, value: &str) -> Result<String, &'static str> {
    let mut words = shlex::split(value)
        .ok_or("a quotation mark is not closed\nQuote arguments as in a shell.")?;

    let mut settings = String::new();
    while let Some(setting) = words.last().and_then(|word| render_setting(word)) {
        settings.insert_str(0, &setting);
        words.pop();
    }

    if keyword == "check" {
        if settings.is_empty() {
            settings += " interval=\"1s\" fall=2"; // This is about as quick as keepalived.
        }
        settings += " effect=\"last-resort\"";
        if matches!(&words[..], [unit] if !unit.contains(['/', ':']) && unit.parse::<IpAddr>().is_err())
        {
            words.splice(
                ..0,
                ["/usr/bin/systemctl", "is-active", "--quiet"].map(String::from),
            );
        }
    }

    let kind = match words.first().map_or("", String::as_str) {
        word if TYPES.contains(&word) => None,
        word if word.starts_with('/') => Some("exec"),
        word if word.starts_with("http://") || word.starts_with("https://") => Some("http"),
        word if keyword != "probe" && word.parse::<IpAddr>().is_ok() => Some("ping"),
        word if word.contains(':') => Some("tcp"),
        _ => {
            return Err(
                "unknown kind of check\nUse a URL, ADDRESS:PORT or the absolute path of a program. --check also accepts a unit.",
            );
        }
    };

    let arguments = quoted_list(kind.into_iter().chain(words.iter().map(String::as_str)));
    Ok(format!("{keyword} {arguments}{settings}"))
}

fn render_setting(word: &str) -> Option<String> {
    let (name, value) = word.split_once('=')?;
    match (name, value.parse::<i64>()) {
        ("rise" | "fall", Ok(count)) => Some(format!(" {name}={count}")),
        ("rise" | "fall" | "interval" | "timeout" | "user", _) => {
            Some(format!(" {name}={}", quoted(value)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_determines_the_type() {
        for (value, line) in [
            (
                "http://127.0.0.1/?user=a",
                r#"probe "http" "http://127.0.0.1/?user=a""#,
            ),
            ("tcp [::1]:53", r#"probe "tcp" "[::1]:53""#),
            (
                r#"/bin/sh -c 'a "b"; }' user=root"#,
                r#"probe "exec" "/bin/sh" "-c" "a \"b\"; }" user="root""#,
            ),
            ("2001:db8::1", r#"uplink "ping" "2001:db8::1""#),
            (
                "192.0.2.11:80 timeout=500ms rise=8",
                r#"uplink "tcp" "192.0.2.11:80" timeout="500ms" rise=8"#,
            ),
        ] {
            assert_eq!(
                ProbeLine::parse(line.split(' ').next().unwrap(), value)
                    .unwrap()
                    .text,
                line
            );
        }
    }

    #[test]
    fn an_invalid_value_is_a_usage_error_with_its_cause() {
        for (keyword, value, cause) in [
            ("probe", "", "unknown kind"),
            ("probe", "pg_isready", "absolute path"),
            ("probe", "localhost:80", "host names are not supported"),
            ("probe", "/bin/sh -c 'a", "not closed"),
            ("probe", "127.0.0.1:80 fall=0", "out of range"),
            ("uplink", "/bin/true user=root", "does not support `user`"),
        ] {
            let failure = ProbeLine::parse(keyword, value).err().unwrap();
            assert!(
                failure.exit == Exit::Usage && failure.to_string().contains(cause),
                "{failure}"
            );
        }
    }
}
