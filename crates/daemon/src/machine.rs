//! Notices that a daemon's state directory has been booted on another machine (M4).
//!
//! The file `machine` has one fact per line: the node, the boot that wrote the file, the node's links that the machine
//! had, and the permanent MAC addresses of its interfaces.

use crate::clock;
use hotspare_config::{Link, Node};
use hotspare_core::probation::PROBATION;
use hotspare_os::{atomic_file, files};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The polling interval while the machine differs. After a boot, it does until its network is configured.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of polls after which a difference is logged, and polling slows down.
const FAST_POLLS: u32 = 1500;
/// The delays before the record is updated, in seconds. Interfaces and addresses can appear late.
const RECORD_DELAYS: [u64; 4] = [0, 2, 20, 200];
const INTERFACES: &str = "/sys/class/net";

type Values = BTreeSet<String>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Fingerprint {
    node: String,
    boot: String,
    links: Values,
    macs: Values,
}

impl Fingerprint {
    /// Parses a record of `node`. Links that are not `configured` any more do not count.
    fn parse(text: &str, node: &str, configured: &Values) -> Fingerprint {
        let values = |key| {
            text.lines()
                .filter_map(|line| line.strip_prefix(key))
                .map(str::to_owned)
                .collect::<Values>()
        };
        if !values("node ").contains(node) {
            return Fingerprint::default();
        }
        let boot = values("boot ").pop_first().unwrap_or_default();
        Fingerprint {
            node: node.into(),
            boot,
            links: &values("link ") & configured,
            macs: values("mac "),
        }
    }

    fn render(&self) -> String {
        let links = self.links.iter().map(|link| format!("link {link}\n"));
        let macs = self.macs.iter().map(|mac| format!("mac {mac}\n"));
        format!(
            "node {}\nboot {}\n{}",
            self.node,
            self.boot,
            links.chain(macs).collect::<String>()
        )
    }

    /// Returns a recorded address if `current` is another boot that has none of its kind.
    ///
    /// Software that sets a MAC address hides the permanent one. Without such an address, an empty list means that the
    /// kernel has not found the interfaces yet.
    fn missing_from(&self, current: &Fingerprint, has_software_mac: bool) -> Option<&String> {
        let macs = if current.macs.is_empty() && has_software_mac {
            &self.macs
        } else {
            &current.macs
        };
        let kinds = [(&self.links, &current.links), (&self.macs, macs)];
        let mut lost = kinds
            .into_iter()
            .filter(|(recorded, present)| recorded.is_disjoint(present));
        lost.find_map(|(recorded, _)| recorded.first())
            .filter(|_| self.boot != current.boot)
    }
}

pub(crate) fn local_addresses() -> Values {
    hotspare_os::network::addresses()
        .map(|it| it.ip.to_string())
        .collect()
}

/// Lists the interfaces that belong to a physical or emulated device.
fn hardware_interfaces(interfaces: &Path) -> Vec<PathBuf> {
    files::list(interfaces)
        .filter(|path| path.join("device").exists())
        .collect()
}

/// Returns whether a device has a MAC address that is not its permanent one.
fn has_software_mac(interfaces: &Path) -> bool {
    let is_set = |path: &PathBuf| {
        std::fs::read_to_string(path.join("addr_assign_type")).is_ok_and(|kind| kind.trim() != "0")
    };
    hardware_interfaces(interfaces).iter().any(is_set)
}

/// Returns the MAC addresses that the hardware or hypervisor provides. Those set by software can change with each boot.
fn permanent_macs(interfaces: &Path) -> Values {
    let permanent = |path: PathBuf| {
        let read = |name| files::value::<String>(path.join(name));
        let is_permanent = read("addr_assign_type")? == "0";
        read("bonding_slave/perm_hwaddr").or_else(|| read("address").filter(|_| is_permanent))
    };
    hardware_interfaces(interfaces)
        .into_iter()
        .filter_map(permanent)
        .filter(|mac| !mac.is_empty())
        .collect()
}

/// The record in one state directory.
#[derive(Clone, Default)]
struct MachineFile {
    path: PathBuf,
    node: String,
    configured: Values,
}

impl MachineFile {
    fn read(&self) -> std::io::Result<Fingerprint> {
        match std::fs::read_to_string(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Fingerprint::default()),
            text => Ok(Fingerprint::parse(&text?, &self.node, &self.configured)),
        }
    }

    fn observe(&self) -> Fingerprint {
        Fingerprint {
            node: self.node.clone(),
            boot: format!(
                "{:016x}",
                clock::boot_digest().unwrap_or_else(|_| clock::seed())
            ),
            links: &local_addresses() & &self.configured,
            macs: permanent_macs(Path::new(INTERFACES)),
        }
    }

    fn difference(&self) -> Option<String> {
        let why = match self.read() {
            Ok(recorded) => {
                // This comes first, so that an interface that appears in between is compared.
                let is_hidden = has_software_mac(Path::new(INTERFACES));
                format!(
                    "it no longer has the address {}",
                    recorded.missing_from(&self.observe(), is_hidden)?
                )
            }
            Err(error) => format!("{} is unreadable: {error}", self.path.display()),
        };
        Some(format!(
            "this machine may be a copy of {}, because {why} (see \"A node may be a copy\" in troubleshooting.md)",
            self.node
        ))
    }

    /// Records this boot. An interface that is down or absent at the moment stays in the record.
    fn update(&self) -> std::io::Result<()> {
        let recorded = self.read()?;
        let mut current = self.observe();
        current.links.extend(recorded.links.iter().cloned());
        current.macs.extend(recorded.macs.iter().cloned());
        if current == recorded {
            Ok(())
        } else {
            atomic_file::write(&self.path, current.render().as_bytes(), 0o644)
        }
    }
}

/// Waits while the lease client's record shows that this machine may be a copy of `me`.
pub fn wait_for_original(me: &Node) {
    while MachineCheck::open(Path::new(hotspare_os::paths::STATE), me)
        .difference()
        .is_some()
    {
        std::thread::sleep(POLL_INTERVAL * 5);
    }
}

/// Whether this is the machine that last used a state directory. Once it is, that holds for the rest of the boot.
#[derive(Clone, Default)]
pub struct MachineCheck {
    file: MachineFile,
    difference: Arc<Mutex<Option<String>>>,
}

impl MachineCheck {
    /// Compares this machine with the record in `directory`.
    #[must_use]
    pub fn open(directory: &Path, me: &Node) -> MachineCheck {
        let literal = |link: &Link| {
            if let Link::Address(address) = link {
                Some(address.to_string())
            } else {
                None
            }
        };
        let configured = me.links.iter().filter_map(literal).collect();
        let file = MachineFile {
            path: directory.join("machine"),
            node: me.name.clone(),
            configured,
        };
        MachineCheck {
            difference: Arc::new(Mutex::new(file.difference())),
            file,
        }
    }

    /// Explains why this machine must not act as the node. This does no I/O.
    #[must_use]
    pub fn difference(&self) -> Option<String> {
        self.difference
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns whether only the MAC addresses differ.
    #[must_use]
    pub fn has_new_hardware(&self) -> bool {
        let has_link =
            |it: Fingerprint| it.links.is_empty() || !it.links.is_disjoint(&local_addresses());
        self.difference().is_some() && self.file.read().is_ok_and(has_link)
    }

    /// Declares that this machine is the node.
    pub fn accept(&self) -> std::io::Result<()> {
        files::remove(&self.file.path)
    }

    /// Starts a thread that waits until the machine matches or the record is deleted, and then records this boot.
    ///
    /// It also accepts new hardware once the state directory of the node's `voter` has done so. A node without a voter
    /// only waits, because M1 and V9 keep its copy from a lease.
    pub fn start(&self, voter: Option<PathBuf>) -> Result<(), crate::Failure> {
        let check = self.clone();
        let thread = std::thread::Builder::new()
            .name("machine".into())
            .spawn(move || check.follow(voter.as_deref()));
        thread
            .map(drop)
            .map_err(crate::Exit::OsErr.context("cannot start a thread"))
    }

    fn follow(&self, voter: Option<&Path>) {
        let began = Instant::now();
        let this_boot = format!("boot {}", self.file.observe().boot);
        let is_accepted = || match voter {
            Some(voter) => files::read_or_empty(voter.join("machine")).contains(&this_boot),
            None => began.elapsed() > PROBATION,
        };
        for polls in 0.. {
            let Some(text) = self.difference() else { break };
            if polls == FAST_POLLS {
                tracing::error!("{text}");
            }
            std::thread::sleep(if polls < FAST_POLLS {
                POLL_INTERVAL
            } else {
                POLL_INTERVAL * 10
            });
            if is_accepted() && self.has_new_hardware() {
                let _ = self.accept();
            }
            let difference = self.file.difference();
            *self
                .difference
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = difference;
        }
        for delay in RECORD_DELAYS {
            std::thread::sleep(Duration::from_secs(delay));
            if let Err(error) = self.file.update() {
                tracing::warn!("cannot write {}: {error}", self.file.path.display());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Values {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn machine(boot: &str, links: &str, macs: &str) -> Fingerprint {
        Fingerprint {
            node: "alpha".into(),
            boot: boot.into(),
            links: values(links),
            macs: values(macs),
        }
    }

    #[test]
    fn a_later_boot_needs_one_recorded_address_of_each_kind() {
        let text = machine("1", "a b", "m n").render();
        let missing = |node, configured, current| {
            let recorded = Fingerprint::parse(&text, node, &values(configured));
            recorded
                .missing_from(&current, true)
                .cloned()
                .unwrap_or_default()
        };
        assert_eq!(missing("alpha", "a b", machine("2", "b", "n x")), "");
        assert_eq!(missing("alpha", "a b", machine("2", "", "m n")), "a");
        assert_eq!(missing("alpha", "a b", machine("2", "a b", "x")), "m");
        assert_eq!(
            missing("alpha", "a b", machine("2", "a", "")),
            "",
            "the MAC addresses were pinned"
        );
        assert_eq!(
            missing("alpha", "a b", machine("1", "", "")),
            "",
            "a daemon restarts without a network"
        );
        assert_eq!(
            missing("alpha", "c", machine("2", "", "m")),
            "",
            "the links were changed"
        );
        assert_eq!(
            missing("gamma", "c", machine("2", "c", "x")),
            "",
            "the image was a template for a new node"
        );
    }

    #[test]
    fn a_machine_does_not_match_before_its_interfaces_appear() {
        let directory = tempfile::tempdir().unwrap();
        let recorded = machine("1", "", "m"); // Its link is a DNS name, or the address of a NAT gateway.
        let matches = || {
            recorded
                .missing_from(&machine("2", "", ""), has_software_mac(directory.path()))
                .is_none()
        };
        let tunnel = directory.path().join("wg0");
        std::fs::create_dir(&tunnel).unwrap();
        std::fs::write(tunnel.join("addr_assign_type"), "1\n").unwrap();
        assert!(!matches(), "no driver is loaded");
        let interface_directory = directory.path().join("eth0");
        std::fs::create_dir_all(interface_directory.join("device")).unwrap();
        assert!(
            !matches(),
            "udev has renamed the interface while it was read"
        );
        std::fs::write(interface_directory.join("addr_assign_type"), "3\n").unwrap();
        assert!(matches(), "the MAC address was pinned");
    }

    #[test]
    fn only_permanent_macs_identify_a_machine() {
        let directory = tempfile::tempdir().unwrap();
        for (name, kind, has) in [
            ("eth", 0, "device"),
            ("random", 1, "device"),
            ("lo", 0, ""),
            ("port", 3, "device"),
        ] {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.join(has)).unwrap();
            std::fs::write(path.join("address"), format!("{name}\n")).unwrap();
            std::fs::write(path.join("addr_assign_type"), format!("{kind}\n")).unwrap();
        }
        std::fs::create_dir(directory.path().join("port/bonding_slave")).unwrap();
        std::fs::write(
            directory.path().join("port/bonding_slave/perm_hwaddr"),
            "bonded\n",
        )
        .unwrap();
        assert_eq!(permanent_macs(directory.path()), values("eth bonded"));
    }
}
