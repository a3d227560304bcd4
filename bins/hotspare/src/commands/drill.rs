//! `hotspare drill`: a fault on the live cluster, on purpose, while a client on another node asks the service.
//!
//! ```text
//!  look, tell, ask --> client begins --> fault --> protected again --> client ends --> measured against the budget, kept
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

/// What the client sees before and after is part of the picture.
const AROUND: Duration = Duration::from_secs(1);
/// What was said of a node counts for 3.5 s: before that nobody knows that it is gone.
const STALE: Duration = Duration::from_secs(4);
const LOOK: Duration = Duration::from_millis(250);
/// Whoever has not taken over from a dead node by then won't.
const QUICK: Duration = Duration::from_secs(30);

/// # Errors
/// If it can't begin. Nothing has happened then.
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

/// How it ended, and the last word.
fn run(what: Fault, args: &Drill) -> Result<(Exit, String), Failure> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "only root may do this"));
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
            return Err(Failure::new(Exit::Usage, "nothing has happened: without a terminal to ask on it takes --yes"));
        }
        confirm("Do this now?")?;
    }
    let kept = plan.carry_out()?;
    let written = kept.keep();
    if args.json {
        print(format!("{}\n", serde_json::to_string_pretty(&kept).map_err(Exit::Software.why("cannot encode"))?));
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
        if client.line() != "asks" {
            let why = client.finish().err().map_or_else(|| "it does not ask".into(), |error| error.reason);
            return Err(Failure::new(Exit::Unavailable, format!("nothing has happened: {}: {why}", self.asked_by)));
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

    /// The fault, until all is well again, with the story of the move, or of the longer one of two; or why it isn't.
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
            eprintln!("hotspare: {} goes back to {}", kept.group, self.leader);
            self.have(self.act.clone())?;
            self.settle(&kept.to, true, Duration::ZERO, self.most)?;
            stories.push(self.story());
        }
        Ok(stories.into_iter().flatten().max_by_key(|story| story.out_ms))
    }

    /// The last move, by the journals of all nodes.
    fn story(&self) -> Option<Story> {
        timeline::gather(self.config, self.group, None)
    }

    /// What the outage consisted of. No journal says when a cable was pulled: the client knows.
    fn parts(&self, story: &Story, outage_ms: u64) -> String {
        match story.start_ms() {
            Some(start) if self.what != Fault::Switchover => {
                let (lead, start) = (seconds(outage_ms.saturating_sub(start)), seconds(start));
                format!("{lead} until {} could lead, {start} until everything was up", story.to)
            }
            _ => story.sum(),
        }
    }

    fn have(&self, act: DrillAction) -> Result<NodeReply, String> {
        let done = remote::call(&self.leader, &NodeRequest::Drill { act });
        done.map_err(|error| format!("{}: {}", self.leader, error.reason))
    }

    /// Waits until the group is protected again, with `from` in its place; says who leads then.
    fn settle(&self, from: &str, moves: bool, least: Duration, most: Duration) -> Result<String, String> {
        let (began, mut moved) = (Instant::now(), !moves);
        loop {
            let seen = self.look();
            moved |= seen.as_ref().and_then(|seen| seen.leader.as_ref()).is_some_and(|leader| leader != from);
            // A machine that boots within its own lease goes on leading.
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
                let what = if moved { "is not protected again" } else { "has not moved" };
                return Err(format!(
                    "{} {what} after {}: {said}",
                    self.group.name,
                    assessment::span(most.as_millis() as u64)
                ));
            }
            std::thread::sleep(LOOK);
        }
    }

    /// What this node knows of the group now; nothing, while its daemons don't answer.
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

    /// What the client has seen, against what is allowed.
    fn judge(&self, kept: &mut Kept, client: remote::PendingCall) {
        let text = client.finish().map_err(|error| error.reason).and_then(|reply| match reply {
            NodeReply::Text { text } => serde_json::from_str::<client::Seen>(&text).map_err(|error| error.to_string()),
            other => Err(format!("unexpected answer {other:?}")),
        });
        match text {
            Ok(seen) => (kept.asked, kept.failed, kept.outage_ms) = (seen.asked, seen.failed, seen.outage_ms),
            Err(why) => {
                kept.why.get_or_insert(format!("what {} saw is lost: {why}", self.asked_by));
            }
        }
        kept.passed = kept.why.is_none() && kept.outage_ms <= kept.allowed_ms;
    }
}

/// The group, as this node sees it.
struct Seen {
    leader: Option<String>,
    protected: bool,
    /// Those that lead or could.
    able: Vec<String>,
    said: String,
}
