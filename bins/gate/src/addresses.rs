//! Removes a group's addresses. The netlink requests are prepared in advance, so removal does not allocate.

use hotspare_address::early::{LOOPBACK, alone};
use hotspare_address::{AddressError, Delete, Netlink, Placed, interface_index};

pub struct Addresses {
    netlink: Netlink,
    placed: Vec<Placed>,
    deletes: Vec<Delete>,
}

impl Addresses {
    /// Prepares the removal of each address. An interface that does not exist has no addresses.
    ///
    /// # Errors
    /// Fails if the netlink socket cannot be opened.
    pub fn new(placed: &[Placed]) -> Result<Addresses, AddressError> {
        let deletes = placed.iter().filter_map(|address| {
            let index = interface_index(&address.interface).ok()?;
            Some(Delete::prepare(index, address.net))
        });
        // In some containers the addresses are on the loopback interface while the services start.
        let early = placed.iter().map(|address| Delete::prepare(LOOPBACK, alone(address.net)));
        let deletes = deletes.chain(early).collect();
        Ok(Addresses { netlink: Netlink::new()?, placed: placed.to_vec(), deletes })
    }

    /// Removes the addresses from their configured interfaces and returns whether all are gone.
    pub fn remove(&mut self) -> bool {
        let mut gone = true;
        for delete in &mut self.deletes {
            gone &= delete.carry_out(&self.netlink);
        }
        gone
    }

    /// Removes the addresses from *every* interface and returns those that could not be removed.
    ///
    /// # Errors
    /// Fails if the addresses cannot be listed.
    pub fn sweep(&mut self) -> Result<Vec<String>, AddressError> {
        let mut left = Vec::new();
        for address in &self.placed {
            for (index, prefix) in self.netlink.find(address.net.ip())? {
                let net = ipnetwork(address, prefix);
                if self.netlink.delete(index, net).is_err() {
                    left.push(address.to_string());
                }
            }
        }
        Ok(left)
    }
}

fn ipnetwork(address: &Placed, prefix: u8) -> ipnetwork::IpNetwork {
    ipnetwork::IpNetwork::new(address.net.ip(), prefix).expect("the kernel reports valid prefixes")
}
