//! `hotspare drill`: inject a fault into the live cluster while a client on another node measures the outage.
//!
//! ```text
//!  plan, confirm --> start client --> inject fault --> wait for OK --> stop client --> compare with budget, record
//! ```

mod history;
mod plan;

use crate::args::{Drill, Fault};
use crate::faults::client;
use crate::local::hook;
use crate::local::node;
use crate::remote::{self, DrillAction, NodeReply, NodeRequest};
use crate::state::assessment;
use crate::state::snapshot::{Known, clock_time};
use crate::state::timeline::{self, Story};
use crate::ui::prompt::confirm;
use history::{Kept, seconds};
use hotspare_daemon::{Exit, Failure, print};
use hotspare_wire::Condition;
use plan::Plan;
use std::io::IsTerminal;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How long the client samples before the fault and after recovery.
const AROUND: Duration = Duration::from_secs(1);
/// Reports are valid for 3.5 s, so the status does not show a lost node any sooner.
const STALE: Duration = Duration::from_secs(4);
const LOOK: Duration = Duration::from_millis(250);
/// If no node has taken over from a dead primary by then, none will.
const QUICK: Duration = Duration::from_secs(30);

/// Runs a drill, or lists past drills.
///
/// # Errors
/// Fails if the drill cannot start, in which case no fault was injected.
pub fn drill(args: &Drill) -> Result<Exit, Failure> {
    let Some(what) = args.what else { return history::list(args.json) };
    let ended = run(what, args);
    let failed = match &ended {
        Ok((Exit::Done, _)) => None,
        Ok((_, said)) => Some(said),
        Err(failure) => Some(&failure.message),
    };
    if let (Some(why), Some(config), true) = (failed, node::config(), args.notify) {
        hook::of_drill(&config, &args.group, &format!("drill {}: {why}", plan::word(what)))?;
    }
    ended.map(|(exit, _)| exit)
}

/// Runs one drill and returns its exit status and summary.
fn run(what: Fault, args: &Drill) -> Result<(Exit, String), Failure> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "this command requires root"));
    }
    let known = Known::ask()?;
    let plan = Plan::make(&known, what, args)?;
    if args.json {
        eprintln!("{}", plan.text.trim_end())
    } else {
        print(&plan.text)
    }
    if args.dry_run {
        return Ok((Exit::Done, String::new()));
    }
    if !args.yes {
        if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
            return Err(Failure::new(
                Exit::Usage,
                "drill not started: cannot ask for confirmation without a terminal\nPass --yes to confirm.",
            ));
        }
        confirm("Start the drill?")?;
    }
    let kept = plan.carry_out()?;
    let written = kept.keep();
    if args.json {
        print(format!("{}\n", serde_json::to_string_pretty(&kept).map_err(Exit::Software.why("cannot encode JSON"))?));
    } else {
        kept.story.iter().for_each(|story| print(format!("{story} (hotspare timeline)\n")));
        print(format!("{}\n", kept.sum()));
    }
    written?;
    Ok((if kept.passed { Exit::Done } else { Exit::No }, kept.sum()))
}

impl Plan<'_> {
    fn carry_out(&self) -> Result<Kept, Failure> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let asks = NodeRequest::Drill { act: DrillAction::Sample { client: self.client.clone() } };
        let mut client = remote::spawn(&self.asked_by, &asks).map_err(|error| error.into_failure(&self.asked_by))?;
        if client.line() != client::READY_TOKEN {
            let why =
                client.finish().err().map_or_else(|| "the test client did not start".into(), |error| error.reason);
            return Err(Failure::new(Exit::Unavailable, format!("drill not started: {}: {why}", self.asked_by)));
        }
        std::thread::sleep(AROUND);
        let mut kept = Kept {
            began_ms: u64::try_from(now.as_millis()).unwrap_or_default(),
            what: plan::word(self.what),
            group: self.group.name.clone(),
            from: self.leader.clone(),
            to: self.leader.clone(),
            asked_by: self.asked_by.clone(),
            client: self.client.clone(),
            allowed_ms: self.allowed_ms,
            ..Kept::default()
        };
        let story = self.act(&mut kept).unwrap_or_else(|why| {
            kept.why = Some(why);
            None
        });
        kept.protected = kept.why.is_none() || self.look().is_some_and(|seen| seen.protected);
        std::thread::sleep(AROUND);
        self.judge(&mut kept, client);
        kept.story = story.map(|story| self.parts(&story, kept.outage_ms));
        Ok(kept)
    }

    /// Injects the fault and waits for recovery. Returns the timeline of the takeover, or of the longer of two.
    fn act(&self, kept: &mut Kept) -> Result<Option<Story>, String> {
        eprintln!("hotspare: {}", self.event);
        self.have(self.act.clone())?;
        let moves = self.what != Fault::Daemon;
        kept.to = self.settle(&self.leader, moves, self.least, self.most)?;
        if !moves {
            let stayed = kept.to == self.leader;
            return if stayed { Ok(None) } else { Err(format!("{} has moved to {}", kept.group, kept.to)) };
        }
        let mut stories = vec![self.story()];
        if self.returns {
            eprintln!("hotspare: switching {} back to {}", kept.group, self.leader);
            self.have(self.act.clone())?;
            self.settle(&kept.to, true, Duration::ZERO, self.most)?;
            stories.push(self.story());
        }
        Ok(stories.into_iter().flatten().max_by_key(|story| story.out_ms))
    }

    /// Returns the timeline of the last takeover.
    fn story(&self) -> Option<Story> {
        timeline::gather(self.config, self.group, None)
    }

    /// Splits the outage that the client measured into its phases.
    fn parts(&self, story: &Story, outage_ms: u64) -> String {
        match story.start_ms() {
            Some(start) if self.what != Fault::Switchover => {
                let (lead, start) = (seconds(outage_ms.saturating_sub(start)), seconds(start));
                format!("{lead} until {} acquired the lease, {start} to start the group", story.to)
            }
            _ => story.sum(),
        }
    }

    fn have(&self, act: DrillAction) -> Result<NodeReply, String> {
        let done = remote::call(&self.leader, &NodeRequest::Drill { act });
        done.map_err(|error| format!("{}: {}", self.leader, error.reason))
    }

    /// Waits until the group is OK and `from` is eligible again, and returns the primary.
    fn settle(&self, from: &str, moves: bool, least: Duration, most: Duration) -> Result<String, String> {
        let (began, mut moved) = (Instant::now(), !moves);
        loop {
            let seen = self.look();
            moved |= seen.as_ref().and_then(|seen| seen.leader.as_ref()).is_some_and(|leader| leader != from);
            // A node that reboots within its own lease remains primary.
            moved |= self.what == Fault::Power && began.elapsed() > QUICK;
            if let Some(Seen { leader: Some(leader), protected: true, able, .. }) = &seen
                && moved
                && able.iter().any(|name| name == from)
                && began.elapsed() >= least
            {
                return Ok(leader.clone());
            }
            if began.elapsed() > most {
                let said = seen.map_or_else(|| "hotspare status".into(), |seen| seen.said);
                let what = if moved { "has not returned to OK" } else { "has not failed over" };
                return Err(format!(
                    "{} {what} after {}: {said}",
                    self.group.name,
                    assessment::span(most.as_millis() as u64)
                ));
            }
            std::thread::sleep(LOOK);
        }
    }

    /// Returns the current state of the group, or `None` while the local daemons do not respond.
    fn look(&self) -> Option<Seen> {
        let known = Known::ask().ok()?;
        let facts = known.facts();
        let of = facts.iter().find(|facts| facts.group.name == self.group.name)?;
        let answer = of.answer(&known.config, &known.me, &clock_time);
        let able = of.seen.iter().filter(|seen| matches!(seen.condition, Some(Condition::Leads | Condition::Ready)));
        Some(Seen {
            leader: of.leader().map(|leader| leader.name.clone()),
            protected: answer.grade == assessment::Grade::Protected,
            able: able.map(|seen| seen.name.clone()).collect(),
            said: answer.text().replace('\n', "; "),
        })
    }

    /// Collects the client's measurement and compares it with the allowed outage.
    fn judge(&self, kept: &mut Kept, client: remote::PendingCall) {
        let text = client.finish().map_err(|error| error.reason).and_then(|reply| match reply {
            NodeReply::Text { text } => serde_json::from_str::<client::Seen>(&text).map_err(|error| error.to_string()),
            other => Err(format!("unexpected reply {other:?}")),
        });
        match text {
            Ok(seen) => (kept.asked, kept.failed, kept.outage_ms) = (seen.asked, seen.failed, seen.outage_ms),
            Err(why) => {
                kept.why.get_or_insert(format!("cannot collect the measurement from {}: {why}", self.asked_by));
            }
        }
        kept.passed = kept.why.is_none() && kept.outage_ms <= kept.allowed_ms;
    }
}

/// The group's progress towards recovery.
struct Seen {
    leader: Option<String>,
    protected: bool,
    /// The primary and the eligible standbys.
    able: Vec<String>,
    said: String,
}
