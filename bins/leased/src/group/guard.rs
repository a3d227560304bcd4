//! Tracks the process that guards a lease term, which is the gate or `hotspare-lease hold`.

use crate::control::{Caller, Client};
use hotspare_core::lease::{GuardAbsence, LeaseTerm};
use hotspare_core::{Incarnation, Timestamp};
use hotspare_daemon::clock;
use hotspare_ipc::ControlReply;

#[derive(Default)]
pub struct Guard {
    client: Option<Client>,
    /// The client has been told that it may proceed.
    is_granted: bool,
    /// The term whose guard has disconnected. Later unit failures are a consequence, and a stop proof is due.
    gone: Option<(Incarnation, GuardAbsence)>,
}

impl Guard {
    /// Expects the holder of a resumed `lock` to connect again.
    pub fn new(lock: Option<LeaseTerm>) -> Self {
        Self {
            gone: lock.map(|term| {
                (
                    term.value.incarnation,
                    GuardAbsence::Reconnecting(clock::now()),
                )
            }),
            ..Self::default()
        }
    }

    pub fn attach(&mut self, client: &Client) {
        *self = Self {
            client: Some(client.clone()),
            ..Self::default()
        };
    }

    pub fn is_attached(&self) -> bool {
        self.client.is_some()
    }

    /// Returns the client that waits for permission to proceed, once after each attachment.
    pub fn grant(&mut self) -> Option<&Client> {
        let client = self.client.as_ref()?;
        if self.is_granted {
            return None;
        }
        self.is_granted = true;
        Some(client)
    }

    /// Tells the guard why it must stop.
    pub fn notify(&self, reason: &str) {
        if let Some(client) = &self.client {
            client.send(ControlReply::Refused {
                reason: reason.into(),
                retry: true,
            });
        }
    }

    pub fn hung_up(&mut self, caller: Caller, term: Option<LeaseTerm>) {
        if self.client.take_if(|client| client.id == caller).is_some() {
            self.exited(term, clock::now());
        }
    }

    pub fn exited(&mut self, term: Option<LeaseTerm>, now: Timestamp) {
        self.gone = term.map(|term| (term.value.incarnation, GuardAbsence::Exited(now)));
    }

    pub fn absence(&self, term: Incarnation) -> Option<GuardAbsence> {
        let (gone, absence) = self.gone?;
        (gone == term).then_some(absence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::tests::client;
    use hotspare_core::LeaseRecord;
    use hotspare_core::{Epoch, NodeId};
    use std::time::Duration;

    #[test]
    fn each_attachment_is_granted_once() {
        let mut guard = Guard::default();
        for caller in [1, 2] {
            assert!(guard.grant().is_none());
            guard.attach(&client(caller).0);
            assert_eq!(guard.grant().unwrap().id, caller);
        }
    }

    #[test]
    fn an_absence_concerns_only_its_own_client_and_term() {
        let [own, later] = [1, 2].map(|nonce| Incarnation { boot: 1, nonce });
        let term = Some(LeaseTerm {
            value: LeaseRecord::lease_term(Epoch(1), NodeId(1), own),
            sent: Timestamp::default(),
            lease: Duration::from_secs(2),
            held: true,
            may_suspend: false,
        });
        let mut guard = Guard::new(term);
        assert!(matches!(
            guard.absence(own),
            Some(GuardAbsence::Reconnecting(_))
        ));

        guard.attach(&client(1).0);
        guard.hung_up(2, term);
        assert!(guard.is_attached() && guard.absence(own).is_none());

        guard.hung_up(1, term);
        assert!(matches!(guard.absence(own), Some(GuardAbsence::Exited(_))));
        assert!(!guard.is_attached() && guard.absence(later).is_none());
    }
}
