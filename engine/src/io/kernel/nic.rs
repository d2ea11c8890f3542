//! Whether traffic to a peer goes through a physical NIC. Loopback, bridges and veth pairs deliver on the same host,
//! where zero-copy sends are copied anyway.

use super::socket;
use std::ffi::CStr;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// An address of this machine and the interface that has it.
type Local = (IpAddr, String);

/// A cache of this machine's network interfaces and their addresses.
#[derive(Default)]
pub(in crate::io) struct Interfaces {
    /// Reloaded when a local address is missing from it.
    locals: Vec<Local>,
}

impl Interfaces {
    /// Whether a connection from `local` to `peer` goes through a physical NIC.
    pub(in crate::io) fn is_over_nic(&mut self, local: SocketAddr, peer: SocketAddr) -> bool {
        let (local, peer) = (local.ip().to_canonical(), peer.ip().to_canonical());
        if local.is_loopback() || local == peer {
            return false;
        }
        if !self.locals.iter().any(|(address, _)| *address == local) {
            self.locals = locals();
        }
        is_over_nic(&self.locals, local, peer, |name| Path::new("/sys/class/net").join(name).join("device").exists())
    }
}

/// A physical interface has a device in sysfs; a virtual one has none.
fn is_over_nic(locals: &[Local], local: IpAddr, peer: IpAddr, has_device: impl Fn(&str) -> bool) -> bool {
    let to_itself = locals.iter().any(|(address, _)| *address == peer);
    let interface = locals.iter().find(|(address, _)| *address == local);
    !to_itself && interface.is_some_and(|(_, name)| has_device(name))
}

/// This machine's addresses; empty if `getifaddrs` fails.
fn locals() -> Vec<Local> {
    let mut first = std::ptr::null_mut();
    // SAFETY: the call returns a list that we own until freeifaddrs.
    if unsafe { libc::getifaddrs(&raw mut first) } != 0 {
        return Vec::new();
    }
    let (mut found, mut next) = (Vec::new(), first);
    // SAFETY: we own the list, each entry's pointers are null or valid while it lives, and it ends with null.
    while let Some(entry) = unsafe { next.as_ref() } {
        // SAFETY: as above; each address has the size of its family.
        if let Some(address) = unsafe { socket::address_at(entry.ifa_addr) } {
            // SAFETY: as above; `ifa_name` is never null.
            let name = unsafe { CStr::from_ptr(entry.ifa_name) };
            found.push((address.ip(), name.to_string_lossy().into_owned()));
        }
        next = entry.ifa_next;
    }
    // SAFETY: it came from getifaddrs, and nothing of it is used any more.
    unsafe { libc::freeifaddrs(first) };
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_physical_nic_to_another_host_counts() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let locals =
            [(ip("127.0.0.1"), "lo".into()), (ip("10.0.0.1"), "eth0".into()), (ip("10.1.0.1"), "veth0".into())];
        for (local, peer, expect) in [
            ("10.0.0.1", "10.0.0.2", true),
            ("10.0.0.1", "10.1.0.1", false),
            ("10.1.0.1", "10.1.0.2", false),
            ("10.9.0.1", "10.0.0.2", false),
        ] {
            assert_eq!(is_over_nic(&locals, ip(local), ip(peer), |name| name == "eth0"), expect, "{local} to {peer}");
        }
    }

    #[test]
    fn loopback_is_listed_and_is_not_a_nic() {
        let mut interfaces = Interfaces::default();
        let local = |text: &str| text.parse::<SocketAddr>().expect("an address");
        assert!(!interfaces.is_over_nic(local("127.0.0.1:1"), local("127.0.0.1:2")));
        assert!(!interfaces.is_over_nic(local("[::ffff:127.0.0.1]:1"), local("10.0.0.2:2")));
        assert!(locals().iter().any(|(address, name)| address.is_loopback() && name.starts_with("lo")));
    }
}
