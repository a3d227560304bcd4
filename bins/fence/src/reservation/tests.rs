use super::paths::Paths;
use super::*;
use hotspare_os::failure;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// A model of an SPC-4 disk, on which registrations and the reservation belong to a path.
#[derive(Default)]
struct Lun {
    keys: BTreeMap<&'static str, u64>,
    /// The path that holds the reservation.
    holder: Option<&'static str>,
    log: Vec<String>,
}

/// One path to the model disk, with optional faults.
struct FakePath<'a> {
    lun: &'a RefCell<Lun>,
    from: &'static str,
    takes_keys: bool,
    dead: bool,
}

fn path<'a>(lun: &'a RefCell<Lun>, from: &'static str) -> FakePath<'a> {
    FakePath {
        lun,
        from,
        takes_keys: true,
        dead: false,
    }
}

impl FakePath<'_> {
    fn lun(&self) -> Result<std::cell::RefMut<'_, Lun>> {
        if self.dead {
            Err(failure!(No, "no answer"))
        } else {
            Ok(self.lun.borrow_mut())
        }
    }
}

impl Reservations for FakePath<'_> {
    fn register(&mut self, key: u64) -> Result<ReservationStatus> {
        let mut lun = self.lun()?;
        if !self.takes_keys {
            return Ok(ReservationStatus::Conflict);
        }
        lun.keys.insert(self.from, key);
        lun.log.push(format!("{} registers {key}", self.from));
        Ok(ReservationStatus::Done)
    }

    fn reserve(&mut self, key: u64) -> Result<ReservationStatus> {
        let mut lun = self.lun()?;
        if lun.keys.get(self.from) != Some(&key)
            || lun.holder.is_some_and(|holder| holder != self.from)
        {
            return Ok(ReservationStatus::Conflict);
        }
        lun.holder = Some(self.from);
        Ok(ReservationStatus::Done)
    }

    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus> {
        let mut lun = self.lun()?;
        if lun.keys.get(self.from) != Some(&key) || !lun.keys.values().any(|key| *key == other) {
            return Ok(ReservationStatus::Conflict);
        }
        let held = lun.holder.and_then(|holder| lun.keys.get(holder)) == Some(&other);
        lun.keys
            .retain(|path, key| *path == self.from || *key != other);
        if held {
            lun.holder = Some(self.from);
        }
        Ok(ReservationStatus::Done)
    }

    fn is_registered_with(&mut self, key: u64) -> Result<bool> {
        Ok(self.lun()?.keys.get(self.from) == Some(&key))
    }

    fn keys(&mut self) -> Vec<u64> {
        self.lun()
            .map_or_default(|lun| lun.keys.values().copied().collect())
    }
}

fn lun(keys: &[(&'static str, u64)], holder: Option<&'static str>) -> RefCell<Lun> {
    RefCell::new(Lun {
        keys: keys.iter().copied().collect(),
        holder,
        log: Vec::new(),
    })
}

fn taken_from<'a>(preempted: &[&'a str]) -> Result<ClaimResult<'a>> {
    Ok(ClaimResult {
        preempted: preempted.to_vec(),
        foreign_keys: BTreeSet::new(),
    })
}

const NODES: [(&str, u64); 3] = [("alpha", 1), ("beta", 2), ("gamma", 3)];

#[test]
fn only_the_last_claimant_can_write() {
    let lun = lun(&[], None);
    for (own, preempted) in [
        (1, vec![]),
        (1, vec![]),
        (2, vec!["alpha"]),
        (3, vec!["beta"]),
        (1, vec!["gamma"]),
    ] {
        let me = NODES[own - 1].0;
        assert_eq!(
            claim(&mut path(&lun, me), own as u64, &NODES),
            taken_from(&preempted)
        );
        assert_eq!(
            (lun.borrow().keys.clone(), lun.borrow().holder),
            (BTreeMap::from([(me, own as u64)]), Some(me))
        );
    }
    // A node that registered without reserving is also preempted.
    lun.borrow_mut().keys.insert("beta", 2);
    assert_eq!(
        claim(&mut path(&lun, "gamma"), 3, &NODES),
        taken_from(&["alpha", "beta"])
    );
}

#[test]
fn a_foreign_key_is_reported_and_kept() {
    let lun = lun(&[("beta", 2), ("backup", 77)], Some("beta"));
    let claimed = claim(&mut path(&lun, "alpha"), 1, &NODES).unwrap();
    assert_eq!(
        claimed,
        ClaimResult {
            preempted: vec!["beta"],
            foreign_keys: BTreeSet::from([77])
        }
    );
    assert_eq!(
        lun.borrow().keys,
        BTreeMap::from([("alpha", 1), ("backup", 77)])
    );
    assert_eq!(lun.borrow().holder, Some("alpha"));
}

#[test]
fn a_claim_stops_when_the_lease_is_lost() {
    for held in 0..6 {
        let lun = lun(&[("beta", 2)], Some("beta"));
        let mut left = held;
        let held_until = || {
            left -= 1;
            left >= 0
        };
        let error = claim(
            &mut LeaseGuarded(&mut path(&lun, "alpha"), held_until),
            1,
            &NODES,
        );
        assert!(
            error
                .unwrap_err()
                .to_string()
                .contains("the lease was lost"),
            "after {held} commands"
        );
        let taken = held >= 2; // The first command registers, and the second preempts beta.
        assert_eq!(
            lun.borrow().keys.contains_key("beta"),
            !taken,
            "after {held} commands"
        );
        assert_eq!(
            lun.borrow().holder,
            Some(if taken { "alpha" } else { "beta" }),
            "after {held} commands"
        );
    }
}

#[test]
fn a_foreign_reservation_is_reported_and_kept() {
    let lun = lun(&[("backup", 77)], Some("backup"));
    let error = claim(&mut path(&lun, "alpha"), 1, &NODES)
        .unwrap_err()
        .to_string();
    assert!(error.contains("outside this cluster"), "{error}");
    assert_eq!(lun.borrow().holder, Some("backup"));
}

#[test]
fn a_node_with_a_new_adapter_takes_over_from_its_old_one() {
    let lun = lun(&[("old adapter", 1), ("beta", 2)], Some("old adapter"));
    assert_eq!(
        claim(&mut path(&lun, "new adapter"), 1, &NODES),
        taken_from(&["beta"])
    );
    assert_eq!(
        (lun.borrow().keys.clone(), lun.borrow().holder),
        (BTreeMap::from([("new adapter", 1)]), Some("new adapter"))
    );
}

#[test]
fn a_duplicate_initiator_name_is_detected() {
    let lun = lun(&[("same initiator", 2)], Some("same initiator"));
    let error = claim(&mut path(&lun, "same initiator"), 1, &NODES)
        .unwrap_err()
        .to_string();
    assert!(error.contains("registered with the key of beta"), "{error}");
    assert_eq!(
        lun.borrow().keys,
        BTreeMap::from([("same initiator", 2)]),
        "beta stays registered"
    );
}

#[test]
fn a_refused_registration_fails_the_claim() {
    let lun = lun(&[("beta", 2)], Some("beta"));
    assert!(
        claim(
            &mut FakePath {
                takes_keys: false,
                ..path(&lun, "alpha")
            },
            1,
            &NODES
        )
        .is_err()
    );
    assert_eq!(
        (lun.borrow().keys.clone(), lun.borrow().holder),
        (BTreeMap::from([("beta", 2)]), Some("beta"))
    );
}

#[test]
fn working_paths_are_registered_despite_a_failed_path() {
    let lun = lun(&[("beta", 2)], Some("beta"));
    let paths = |dead: [bool; 3]| {
        let one = |n: usize, from| {
            (
                from_name(from),
                FakePath {
                    dead: dead[n],
                    ..path(&lun, from)
                },
            )
        };
        Paths::new(
            vec![one(0, "sda"), one(1, "sdb"), one(2, "sdc")],
            Vec::new(),
        )
    };
    fn from_name(from: &str) -> String {
        from.to_owned()
    }
    let mut disk = paths([true, false, false]);
    assert_eq!(claim(&mut disk, 1, &NODES), taken_from(&["beta"]));
    assert_eq!(disk.dead(), ["sda: no answer"]);
    assert_eq!(
        (lun.borrow().keys.clone(), lun.borrow().holder),
        (BTreeMap::from([("sdb", 1), ("sdc", 1)]), Some("sdb"))
    );
    // The reserving path fails and the group restarts. All working paths are registered afterwards.
    assert_eq!(
        claim(&mut paths([false, true, false]), 1, &NODES),
        taken_from(&[])
    );
    assert_eq!(
        (lun.borrow().keys.clone(), lun.borrow().holder),
        (BTreeMap::from([("sda", 1), ("sdc", 1)]), Some("sda"))
    );
    assert!(
        claim(&mut paths([true; 3]), 1, &NODES)
            .unwrap_err()
            .to_string()
            .contains("no answer")
    );
}

#[test]
fn keys_differ() {
    assert_ne!(key("shop", "alpha"), key("shop", "beta"));
    assert_ne!(key("shop", "alpha"), key("lab", "alpha"));
}

#[test]
fn an_offline_path_is_skipped_and_reported() {
    let sysfs = tempfile::tempdir().unwrap();
    let slave = sysfs.path().join("slaves/sdz/device");
    std::fs::create_dir_all(&slave).unwrap();
    std::fs::write(slave.join("state"), "transport-offline\n").unwrap();
    let (paths, dead) = super::paths::open(sysfs.path(), drop);
    assert!(paths.is_empty());
    assert_eq!(dead, ["sdz: state is transport-offline"]);
}
