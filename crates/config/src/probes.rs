//! Validation and defaults for `probe`, `check`, `uplink` and `busy-timeout`.

use crate::fields::{Spanned, command_line, reject_in_lock, report};
use crate::problem::{Problem, suggest};
use crate::schema::{RawGroup, RawProbe};
use crate::{Probe, ProbeKind};
use hotspare_core::eligibility::EligibilityImpact;
use std::ops::RangeInclusive;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(1);
const FALL: u32 = 3;
/// The range of intervals and timeouts. Shorter ones cause load, and longer ones detect nothing in time.
const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(3600);
const BUSY_TIMEOUT: Duration = Duration::from_secs(300);
const KINDS: [&str; 3] = ["http", "tcp", "exec"];
const UPLINK_KINDS: [&str; 4] = ["ping", "tcp", "http", "exec"];

pub fn probes(group: &RawGroup, problems: &mut Vec<Problem>) -> Vec<Probe> {
    if let (Some(probe), true) = (group.probes.first(), group.is_lock()) {
        reject_in_lock(problems, probe.span, &group.name.value, "a probe");
    }
    group
        .probes
        .iter()
        .filter_map(|probe| parse_probe(probe, &KINDS, problems))
        .collect()
}

pub fn busy_timeout(group: &RawGroup, problems: &mut Vec<Problem>) -> Duration {
    let range = Duration::from_secs(20)..=Duration::MAX;
    let given = group.busy_timeout.as_ref();
    given
        .and_then(|it| it.check_range("busy-timeout", range, "use at least \"20s\"", problems))
        .unwrap_or(BUSY_TIMEOUT)
}

pub fn checks(group: &RawGroup, problems: &mut Vec<Problem>) -> Vec<Probe> {
    if let (Some(check), true) = (group.checks.first(), group.is_lock()) {
        let message = format!("lock group \"{}\" cannot have a check", group.name.value);
        report(
            problems,
            check.span,
            message,
            "add a unit or an address, or remove the check",
        );
    }
    for user in group.checks.iter().filter_map(|check| check.user.as_ref()) {
        let help = "checks run as root; use runuser(1) in the command to change the user";
        report(problems, user.span, "`check` does not support `user`", help);
    }
    group
        .checks
        .iter()
        .filter_map(|check| parse_probe(check, &UPLINK_KINDS, problems))
        .collect()
}

pub fn uplinks(group: &RawGroup, problems: &mut Vec<Problem>) -> Vec<Probe> {
    if let (Some(uplink), true) = (group.uplinks.first(), group.is_lock()) {
        reject_in_lock(problems, uplink.span, &group.name.value, "an uplink check");
    }
    for user in group
        .uplinks
        .iter()
        .filter_map(|uplink| uplink.user.as_ref())
    {
        report(
            problems,
            user.span,
            "`uplink` does not support `user`",
            "remove this; uplink checks run as root with restricted capabilities",
        );
    }
    group
        .uplinks
        .iter()
        .filter_map(|uplink| parse_probe(uplink, &UPLINK_KINDS, problems))
        .collect()
}

fn parse_probe(raw: &RawProbe, kinds: &[&str], problems: &mut Vec<Problem>) -> Option<Probe> {
    let kind = parse_kind(raw, kinds, problems);
    let span = |given: &Option<Spanned<Duration>>, default| {
        given.as_ref().map_or(default, |span| span.value)
    };
    let (interval, timeout) = (span(&raw.interval, INTERVAL), span(&raw.timeout, TIMEOUT));
    for (given, what) in [(&raw.interval, "interval"), (&raw.timeout, "timeout")] {
        if let Some(given) = given {
            given.check_range(what, INTERVALS, "use \"50ms\" to \"1h\"", problems);
        }
    }

    let mut count = |given: &Option<Spanned<i128>>, default, what| {
        let Some(given) = given else { return default };
        given
            .check_range(
                what,
                1..=1000,
                "use 1 to 1000 consecutive results",
                problems,
            )
            .unwrap_or(default)
    };
    let (rise, fall) = (count(&raw.rise, 1, "rise"), count(&raw.fall, FALL, "fall"));

    let odd = |c: char| c.is_whitespace() || c.is_control() || "%:/\"'".contains(c);
    if let Some(user) = raw
        .user
        .as_ref()
        .filter(|user| user.value.is_empty() || user.value.contains(odd))
    {
        report(
            problems,
            user.span,
            format!("\"{}\" is not a valid user name", user.value),
            "for example \"postgres\"",
        );
    }

    Some(Probe {
        effect: effect(raw, problems),
        kind: kind?,
        interval,
        timeout,
        rise,
        fall,
        user: raw.user.as_ref().map(|user| user.value.clone()),
    })
}

fn effect(raw: &RawProbe, problems: &mut Vec<Problem>) -> EligibilityImpact {
    let Some(given) = &raw.effect else {
        return EligibilityImpact::Ineligible;
    };
    match given.value.as_str() {
        "ineligible" => EligibilityImpact::Ineligible,
        "last-resort" => EligibilityImpact::LastResort,
        "warning" => EligibilityImpact::Warning,
        other => {
            let help = suggest(other, &["ineligible", "last-resort", "warning"]);
            report(
                problems,
                given.span,
                format!("invalid value \"{other}\" for `effect`"),
                help,
            );
            EligibilityImpact::Ineligible
        }
    }
}

fn parse_kind(raw: &RawProbe, kinds: &[&str], problems: &mut Vec<Problem>) -> Option<ProbeKind> {
    let [kind, target, more @ ..] = raw.arguments.as_slice() else {
        return None;
    };

    if !kinds.contains(&kind.value.as_str()) {
        let message = format!("unsupported probe type \"{}\"", kind.value);
        report(problems, kind.span, message, suggest(&kind.value, kinds));
        return None;
    }
    if let (Some(extra), true) = (more.first(), kind.value != "exec") {
        report(
            problems,
            extra.span,
            format!("probe type \"{}\" takes only one target", kind.value),
            "remove this",
        );
    }
    if let (Some(user), true) = (&raw.user, kind.value != "exec") {
        report(
            problems,
            user.span,
            "`user` only applies to \"exec\" probes",
            "remove this",
        );
    }

    match kind.value.as_str() {
        "http" => {
            let good = matches!(target.value.split_once("://"), Some(("http" | "https", rest)) if !rest.is_empty());
            let blank = target
                .value
                .contains(|c: char| c.is_whitespace() || c.is_control());
            if !good || blank {
                let help = "for example \"http://127.0.0.1/health\"";
                report(
                    problems,
                    target.span,
                    format!("\"{}\" is not an http:// or https:// URL", target.value),
                    help,
                );
                return None;
            }
            Some(ProbeKind::Http(target.value.clone()))
        }
        "tcp" => match target.value.parse() {
            Ok(address) => Some(ProbeKind::Tcp(address)),
            Err(_) => {
                let help = "for example \"127.0.0.1:5432\" or \"[::1]:5432\"; host names are not supported";
                report(
                    problems,
                    target.span,
                    format!("\"{}\" is not an IP address with a port", target.value),
                    help,
                );
                None
            }
        },
        "exec" => Some(ProbeKind::Exec(command_line(
            &raw.arguments[1..],
            "/usr/bin/pg_isready",
            problems,
        ))),
        _ => match target.value.parse() {
            Ok(address) => Some(ProbeKind::Ping(address)),
            Err(_) => {
                let help = "use an address such as the router's: \"192.0.2.254\"";
                report(
                    problems,
                    target.span,
                    format!("\"{}\" is not an IP address", target.value),
                    help,
                );
                None
            }
        },
    }
}
