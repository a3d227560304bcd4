//! Adds and removes a group's addresses. Removals are prepared in advance, so they do not allocate.

use hotspare_address::announce::Announcer;
use hotspare_address::nonlocal_bind::{LOOPBACK, host_prefix};
use hotspare_address::{
    InterfaceAddress, Netlink, PreparedRemoval, interface_index, is_link_scoped,
};
use hotspare_core::Timetable;
use hotspare_core::lease::LeaseTerm;
use hotspare_daemon::clock;
use hotspare_os::prelude::*;

/// Returns the text and the entries of the file with the addresses of the current lease term. They replace those of
/// the command line, because they can change while the gate is open.
pub fn read_list(group: &str) -> Option<(String, Vec<InterfaceAddress>)> {
    let text = std::fs::read_to_string(hotspare_ipc::gate_files::file(group, "addresses")).ok()?;
    let listed = text
        .lines()
        .map(|line| line.parse().ok())
        .collect::<Option<_>>()?;
    Some((text, listed))
}

/// The group's service addresses, prepared for quick removal.
pub struct Addresses {
    netlink: Netlink,
    placed: Vec<InterfaceAddress>,
    deletes: Vec<PreparedRemoval>,
}

impl Addresses {
    /// Prepares the removal of each address. An interface that does not exist has no addresses.
    pub fn new(placed: &[InterfaceAddress]) -> Result<Addresses> {
        let deletes = placed.iter().filter_map(|address| {
            let index = interface_index(&address.interface).ok()?;
            Some(PreparedRemoval::prepare(index, address.net))
        });
        // In some containers the addresses are on the loopback interface while the services start.
        let early = placed
            .iter()
            .map(|address| PreparedRemoval::prepare(LOOPBACK, host_prefix(address.net)));
        let deletes = deletes.chain(early).collect();
        Ok(Addresses {
            netlink: Netlink::new().context(Exit::OsErr, "cannot open a netlink socket")?,
            placed: placed.to_vec(),
            deletes,
        })
    }

    /// Changes to the `listed` addresses, after removing those that leave.
    pub fn replace(&mut self, listed: &[InterfaceAddress]) -> Result {
        let stays = |old: &InterfaceAddress| listed.iter().any(|new| new.net.ip() == old.net.ip());
        let leaving = Vec::from_iter(self.placed.iter().filter(|it| !stays(it)).cloned());
        let left = Addresses::new(&leaving)?.sweep()?;
        ensure!(left.is_empty(), OsErr, "cannot remove {}", left.join(", "));
        *self = Addresses::new(listed)?;
        Ok(())
    }

    /// Adds and announces the addresses ahead of `vip-claim`, which renews them and reports any error. The gate must be
    /// open, so that the backstop covers a stall.
    pub fn claim(&mut self, term: &LeaseTerm) {
        let table = Timetable::new(term.lease);
        let is_valid = || !clock::now().any_past(term.sent.plus(table.begin_stop()));
        let lifetime = Some(table.address_lifetime());

        let mut announcers = Vec::new();
        for address in &self.placed {
            if let Ok(index) = interface_index(&address.interface)
                && let Ok(mut announcer) = Announcer::new(index, address.net.ip())
            {
                if is_valid()
                    && self.netlink.add(index, address.net, lifetime).is_ok()
                    && is_valid()
                {
                    let _ = announcer.announce();
                }
                announcers.push(announcer);
            }
        }

        // Closing a packet socket takes 10 ms or more.
        let closer = std::thread::Builder::new().stack_size(64 << 10);
        let _ = closer.spawn(|| drop(announcers));
    }

    /// Removes the addresses from their configured interfaces and returns whether all are gone.
    pub fn remove(&mut self) -> bool {
        let mut gone = true;
        for delete in &mut self.deletes {
            gone &= delete.execute(&self.netlink);
        }
        gone
    }

    /// Removes the addresses from *every* interface and returns those that could not be removed. A link-local address
    /// is removed only from its own.
    pub fn sweep(&mut self) -> Result<Vec<String>> {
        let mut left = Vec::new();
        for address in &self.placed {
            let mut found = self
                .netlink
                .find(address.net.ip())
                .context(Exit::OsErr, "cannot list the group's addresses")?;
            if is_link_scoped(address.net.ip()) {
                let own = interface_index(&address.interface).ok();
                found.retain(|(index, _)| Some(*index) == own || *index == LOOPBACK);
            }
            for (index, prefix) in found {
                let net = ipnetwork::IpNetwork::new(address.net.ip(), prefix)
                    .expect("the kernel reports valid prefixes");
                if self.netlink.delete(index, net).is_err() {
                    left.push(address.to_string());
                }
            }
        }
        Ok(left)
    }
}
