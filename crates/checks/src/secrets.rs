//! Finds passwords in probes and checks. Every user can read the configuration, the units and the command lines.

use hotspare_config::{Group, ProbeKind};

/// The last words in the names of parameters and options whose values are secret.
const SECRET_NAMES: [&str; 7] = [
    "password", "passwd", "pass", "pwd", "token", "secret", "key",
];

/// Describes each check of `group` that has a secret, without repeating it.
pub fn problems(group: &Group) -> Vec<String> {
    let mut found = Vec::new();
    for (keyword, checks) in [
        ("probe", &group.probes),
        ("uplink", &group.uplinks),
        ("check", &group.checks),
    ] {
        let has_secret = checks.iter().any(|check| match &check.kind {
            ProbeKind::Http(url) => has_secret(url),
            ProbeKind::Exec(words) => words.iter().any(|it| has_secret(it)),
            _ => false,
        });
        found.extend(has_secret.then(|| {
            format!(
                "every user can read the password in a {keyword} of group {}: move the request to a script that only \
                 its user can read, and write `{keyword} \"exec\" \"/PATH\"{}`",
                group.name,
                if keyword == "probe" { " user=\"root\"" } else { "" }
            )
        }));
    }
    found
}

fn has_secret(text: &str) -> bool {
    // A script can take the value from a variable or a file.
    let is_literal = |value: &str| !value.is_empty() && !value.starts_with(['$', '/', '"', '`']);
    let has_login = text.split("://").skip(1).any(|rest| {
        let authority = rest.split(['/', '?', ' ']).next().unwrap_or_default();
        let login = authority
            .rsplit_once('@')
            .and_then(|it| it.0.split_once(':'));
        login.is_some_and(|(_, password)| is_literal(password))
    });
    let mut pairs = text
        .split(['?', '&', ' '])
        .filter_map(|it| it.split_once('='));
    has_login
        || pairs.any(|(name, value)| {
            let name = name.to_lowercase();
            let is_secret =
                |it: &&str| name.ends_with(it) && (*it != "key" || name.contains("api"));
            SECRET_NAMES.iter().any(is_secret) && is_literal(value) && !name.ends_with("bypass")
        })
}

#[cfg(test)]
mod tests {
    use super::has_secret;

    #[test]
    fn only_a_literal_password_is_a_secret() {
        for secret in [
            "http://admin:hunter2@127.0.0.1:8080/health",
            "http://127.0.0.1/health?full=1&access_token=abc",
            "http://127.0.0.1/?apikey=abc",
            "--password=hunter2",
            "PGPASSWORD=hunter2 psql -c 'SELECT 1'",
        ] {
            assert!(has_secret(secret), "{secret}");
        }
        for harmless in [
            "http://127.0.0.1:8080/a@b",
            "http://[::1]:80/?key=status&bypass=1",
            "postgresql://app@localhost:5432/app",
            "--password-file=/etc/app/password",
            "PGPASSWORD=$(cat /etc/app/password) psql",
        ] {
            assert!(!has_secret(harmless), "{harmless}");
        }
    }
}
