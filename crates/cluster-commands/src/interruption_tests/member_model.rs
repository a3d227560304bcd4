//! A model of the hosts' configurations, keys and notes.

use hotspare_config::Config;
use hotspare_daemon::identity::format_public_key;
use hotspare_daemon::voter_records::{record_of, with_record};
use hotspare_ipc::ControlReply;
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_os::prelude::*;
use hotspare_remote::{Facts, Hosts, Node, NodeReply, NodeRequest, PendingCall, RemoteError};
use hotspare_remote_protocol::revisions::{ConfigState, Revision};
use hotspare_remote_protocol::session::HostAction;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub const HOSTS: [&str; 4] = ["alpha", "beta", "witness", "gamma"];

thread_local! {
pub static WORLD: RefCell<World> = RefCell::default();
static PARSED: RefCell<BTreeMap<String, Option<Rc<Config>>>> = RefCell::default();
}

/// What happens in place of a request that changes a host.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    Kill,
    /// The command ends, and every host boots with its file.
    Blackout,
    /// The host is unreachable for the rest of the command.
    Cut,
    Fail,
}

#[derive(Clone, Default)]
pub struct Host {
    pub file: String,
    pub active: String,
    pub runs: bool,
    pub key: String,
    pub notes: BTreeSet<String>,
    spare_key: String,
    revisions: Vec<Revision>,
}

#[derive(Clone, Default)]
pub struct World {
    pub hosts: BTreeMap<&'static str, Host>,
    pub fault: Option<(usize, Fault)>,
    pub steps: usize,
    pub unreachable: Vec<String>,
    primary: &'static str,
    keys: usize,
    is_locking: bool,
}

pub fn parse(text: &str) -> Option<Rc<Config>> {
    PARSED.with_borrow_mut(|all| {
        all.entry(text.into())
            .or_insert_with(|| Config::parse("", text).ok().map(Rc::new))
            .clone()
    })
}

pub fn key_in(text: &str, node: &str) -> Option<String> {
    Some(format_public_key(&parse(text)?.node(node)?.key))
}

/// The world, as a command on the node with this name sees it.
pub struct Origin(pub &'static str);

impl Origin {
    fn local(&self) -> Host {
        WORLD.with_borrow(|world| world.hosts[self.0].clone())
    }
}

impl Hosts for Origin {
    fn call(&self, name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError> {
        WORLD.with_borrow_mut(|world| world.answer(name, request))
    }

    fn identify(&self, name: &str, request: &NodeRequest) -> Result<(String, Facts), RemoteError> {
        let facts = Node::via(name, |request| self.call(name, request)).facts(request)?;
        Ok((name.into(), facts))
    }

    fn hold(&self, name: &str, request: &NodeRequest) -> Result<Option<PendingCall>, RemoteError> {
        self.call(name, request).map(|_| None)
    }

    fn is_local(&self, name: &str) -> bool {
        name == self.0
    }

    fn load(&self) -> Result<Config> {
        hotspare_local_node::edit::parse(&self.file_text()?)
    }

    fn file_text(&self) -> Result<String> {
        Some(self.local().file)
            .filter(|text| !text.is_empty())
            .context(Exit::No, "there is no configuration")
    }

    fn active_text(&self) -> String {
        self.local().active
    }

    fn has_note(&self, subject: &str) -> bool {
        self.local().notes.contains(subject)
    }
}

impl Host {
    fn apply(&mut self) {
        if self.active != self.file {
            self.active.clone_from(&self.file);
            self.record(self.revisions.last().map_or(1, |last| last.number + 1));
        }
    }

    fn record(&mut self, number: u64) {
        self.revisions.retain(|it| it.number < number);
        self.revisions.push(Revision {
            number,
            digest: self.active.clone(),
            ..Revision::default()
        });
    }
}

impl World {
    pub fn new() -> Self {
        let mut world = Self {
            primary: "alpha",
            ..Self::default()
        };
        let mut file = "cluster model\n".to_owned();
        for (number, name) in (1..).zip(HOSTS) {
            world.reinstall(name);
            if name != "gamma" {
                file += &format!(
                    "node {name} key=\"{}\" {{ link \"192.0.2.{number}\"; }}\n",
                    world.hosts[name].key
                );
            }
        }
        file += "group default {\n candidates alpha beta\n unit app.service\n}\n";
        for name in &HOSTS[..3] {
            let host = world.hosts.get_mut(name).unwrap();
            host.file.clone_from(&file);
            host.runs = true;
            host.apply();
        }
        world
    }

    pub fn reinstall(&mut self, name: &'static str) {
        let key = self.new_key();
        self.hosts.insert(
            name,
            Host {
                key,
                ..Host::default()
            },
        );
    }

    fn new_key(&mut self) -> String {
        self.keys += 1;
        format!("{:02}n0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=", self.keys)
    }

    fn assert_quorum(&self) {
        let own = &self.hosts[self.primary].active;
        let voters = &parse(own).unwrap().voters;
        let votes = voters.iter().filter(|name| {
            let voter = &self.hosts[name.as_str()];
            voter.runs
                && [name.as_str(), self.primary]
                    .iter()
                    .all(|it| key_in(own, it) == key_in(&voter.active, it))
        });
        assert!(
            votes.count() * 2 > voters.len(),
            "the primary has lost its quorum"
        );
    }

    /// Lets the new voters take the next stage of their change, if they all run with the current one.
    fn take_stage(&mut self) -> Option<()> {
        let text = self.hosts["alpha"].active.clone();
        let mut record = record_of(&*parse(&text)?);
        record.lines.stage = record.lines.stage.next()?;
        let voters = &record.lines.voters;
        let is_ready = |name: &String| {
            let host = &self.hosts[name.as_str()];
            host.runs && host.active == text
        };
        voters.iter().all(is_ready).then_some(())?;

        let next = with_record(&text, &record)?;
        for name in voters {
            let host = self.hosts.get_mut(name.as_str())?;
            host.file.clone_from(&next);
            host.apply();
        }
        Some(())
    }

    pub fn answer(&mut self, name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError> {
        // Time passes when a command polls the hosts without locking them.
        let is_locked = std::mem::replace(&mut self.is_locking, *request == NodeRequest::Lock);
        if *request == NodeRequest::ConfigState && name == "alpha" && !is_locked {
            self.take_stage();
        }
        let reply = self.read(name, request);
        if reply.is_none() {
            self.steps += 1;
            match self
                .fault
                .take_if(|(step, _)| *step == self.steps)
                .map(|(_, fault)| fault)
            {
                // A witness may refuse a note.
                Some(Fault::Fail) if matches!(request, NodeRequest::Host { .. }) => {}
                Some(Fault::Fail) => return Err(RemoteError::refused("injected".into())),
                Some(Fault::Cut) => self.unreachable.push(name.into()),
                Some(fault) => {
                    self.hosts
                        .values_mut()
                        .filter(|_| fault == Fault::Blackout)
                        .for_each(Host::apply);
                    std::panic::resume_unwind(Box::new(fault));
                }
                None => {}
            }
        }
        // Otherwise `rotate-key` would wait two minutes for the host.
        if self.unreachable.iter().any(|it| it == name) && *request != NodeRequest::Status {
            return Err(RemoteError::new(Exit::Unavailable, "cut".into()));
        }
        let reply = reply.unwrap_or_else(|| self.change(name, request));
        self.assert_quorum();
        Ok(reply)
    }

    /// Answers a request that changes nothing.
    fn read(&self, name: &str, request: &NodeRequest) -> Option<NodeReply> {
        let host = self.hosts[name].clone();
        Some(match request {
            NodeRequest::Facts { units, .. } => NodeReply::Facts(Box::new(Facts {
                host: name.into(),
                key: Some(host.key),
                networks: vec![(
                    "eth0".into(),
                    format!(
                        "192.0.2.{}/24",
                        HOSTS.iter().position(|it| *it == name)? + 1
                    ),
                )],
                text: Some(host.file).filter(|text| !text.is_empty()),
                runs: host.runs,
                knows_no_primary: !host.runs,
                installed: units.clone(),
                ..Facts::default()
            })),
            NodeRequest::ConfigState => NodeReply::ConfigState(ConfigState {
                edit: Some(host.file).filter(|file| *file != host.active),
                active: host.active,
                revisions: host.revisions,
            }),
            NodeRequest::VoterStatus => {
                NodeReply::json(&parse(&host.active).filter(|_| host.runs).map(|config| {
                    ClusterStatus {
                        config: Some(format!("{:016x}", config.digest)),
                        ..ClusterStatus::default()
                    }
                }))
            }
            NodeRequest::Status => NodeReply::json(&ControlReply::Status(Box::default())),
            NodeRequest::Read => host.active.into(),
            NodeRequest::Key => host.key.into(),
            NodeRequest::PrimaryGroups => {
                String::from(if name == self.primary { "default" } else { "" }).into()
            }
            NodeRequest::Check { .. } => NodeReply::problems(Vec::new()),
            NodeRequest::Lock | NodeRequest::Listen { .. } | NodeRequest::Predict { .. } => {
                NodeReply::Done
            }
            _ => return None,
        })
    }

    fn change(&mut self, name: &str, request: &NodeRequest) -> NodeReply {
        let new_key = (*request == NodeRequest::SpareKey).then(|| self.new_key());
        let host = self.hosts.get_mut(name).unwrap();
        match request {
            NodeRequest::SpareKey => {
                host.spare_key = new_key.unwrap();
                return host.spare_key.clone().into();
            }
            NodeRequest::Install { text, .. } => {
                if key_in(text, name).unwrap() == host.spare_key {
                    std::mem::swap(&mut host.key, &mut host.spare_key);
                }
                assert_eq!(
                    key_in(text, name).unwrap(),
                    host.key,
                    "{name} is locked out"
                );
                host.file.clone_from(text);
                if !host.runs {
                    host.apply();
                }
            }
            NodeRequest::Apply => host.apply(),
            NodeRequest::Start => host.runs = !host.file.is_empty(),
            NodeRequest::Record { number, .. } => host.record(*number),
            NodeRequest::Leave { .. } => {
                *host = Host {
                    key: host.key.clone(),
                    ..Host::default()
                }
            }
            NodeRequest::Switchover { .. } => {
                self.primary = if name == "alpha" { "beta" } else { "alpha" }
            }
            NodeRequest::Host {
                act: HostAction::Note { subject, text },
            } => {
                host.notes.remove(subject);
                host.notes.extend(text.as_ref().map(|_| subject.clone()));
            }
            other => panic!("the model lacks {other:?}"),
        }
        NodeReply::Done
    }
}
