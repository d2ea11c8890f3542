//! Brokers that are reached over QUIC (`quic://HOST:PORT`). This client speaks TCP only. The program that it is part of may have a
//! way: a gateway of its own, on this machine.

use super::address::Address;
use super::error::Error;
use super::settings::Settings;
use crate::failure::Failure;
use nix::sys::signal::{SigSet, SigmaskHow};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// How such addresses begin.
const SCHEME: &str = "quic://";

/// A gateway that runs in this process until it is dropped.
pub trait Gateway: Send {
    /// The address on this machine that leads to any broker.
    fn address(&self) -> SocketAddr;
    /// The broker behind one of its ports.
    fn broker_at(&self, port: u16) -> Option<Address>;
    /// Why that broker could not be reached.
    fn failure_at(&self, _port: u16) -> Option<String> {
        None
    }
}

/// Starts a gateway to a list of addresses. It is to serve only the connections that [`is_own`] knows.
pub type Start = fn(&str, &Settings) -> Result<Box<dyn Gateway>, Failure>;

static START: OnceLock<Start> = OnceLock::new();

/// By their lists. Some commands have several clients, which share a way.
static GATEWAYS: Mutex<Vec<(String, Box<dyn Gateway>)>> = Mutex::new(Vec::new());

/// Our ends of connections that no gateway has asked about yet.
static OWN: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());

/// Ends all gateways when it is dropped. No kernel closes a connection of QUIC for a process that ends: the broker would count it
/// until it has been silent for long.
#[must_use]
pub struct Gateways(());

impl Drop for Gateways {
    fn drop(&mut self) {
        lock(&GATEWAYS).clear();
    }
}

/// Lends gateways to all clients of this process. The first call counts.
pub fn reach_by(start: Start) -> Gateways {
    let _ = START.set(start);
    Gateways(())
}

/// Whether the connection from `peer`, which has sent something, is this process's; true once for each. Any user of the machine can
/// reach a gateway's port, and would be served with this user's certificate.
pub fn is_own(peer: SocketAddr) -> bool {
    let mut own = lock(&OWN);
    own.iter().position(|end| *end == peer).map(|at| own.swap_remove(at)).is_some()
}

/// To be called for each new connection before anything is sent on it.
pub(super) fn note_own(stream: &TcpStream) {
    if !lock(&GATEWAYS).is_empty() {
        lock(&OWN).extend(stream.local_addr());
    }
}

/// The broker behind `address`, if that is a gateway's.
pub(super) fn behind(address: &Address) -> Option<Address> {
    find_at(address, |gateway| gateway.broker_at(address.port))
}

/// Why the broker behind `address` could not be reached, if that is a gateway's.
pub(crate) fn failure_behind(address: &Address) -> Option<String> {
    find_at(address, |gateway| gateway.failure_at(address.port))
}

fn find_at<T>(address: &Address, find: impl Fn(&dyn Gateway) -> Option<T>) -> Option<T> {
    let gateways = lock(&GATEWAYS);
    let mut here = gateways.iter().filter(|(_, gateway)| address.host.parse() == Ok(gateway.address().ip()));
    here.find_map(|(_, gateway)| find(gateway.as_ref()))
}

/// Whether a list names brokers that are reached over QUIC. A fingerprint says so too, and is then told what it lacks.
pub(super) fn is_meant(list: &str) -> bool {
    let list = list.to_ascii_lowercase();
    list.contains("#sha256:") || list.split(',').any(|address| address.trim_start().starts_with(SCHEME))
}

/// The address that leads to the brokers of a list.
pub(super) fn local(list: &str, settings: &Settings) -> Result<Address, Error> {
    let mut gateways = lock(&GATEWAYS);
    let at = gateways.iter().position(|(known, _)| known == list).unwrap_or(gateways.len());
    if at == gateways.len() {
        let missing = || Failure::usage(format!("{list}: this program was built without QUIC"));
        let start = START.get().ok_or_else(missing).map_err(Error::Setup)?;
        // Its thread inherits that it takes no signals: a command may want to wait for them later.
        let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK);
        let started = start(list, settings);
        let _ = before.and_then(|signals| signals.thread_set_mask());
        gateways.push((list.to_owned(), started.map_err(Error::Setup)?));
    }
    let address = gateways[at].1.address();
    Ok(Address::new(address.ip().to_string(), address.port()))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Client;
    use crate::exit::Exit;

    #[test]
    fn lists_that_mean_quic() {
        for (list, expect) in [("quic://a", true), ("a:1, QUIC://b:2", true), ("a:1", false), ("PLAINTEXT://a", false)]
        {
            assert_eq!(is_meant(list), expect, "{list}");
        }
    }

    #[test]
    fn the_gateway_gets_the_list_as_it_was_given() {
        let mut settings = Settings::default();
        settings.lead_to("quic://a:1#sha256:00").unwrap();
        assert!(settings.bootstrap.is_empty());
        let failure = |settings| Failure::from(Client::connect(settings).unwrap_err());
        assert!(failure(settings.clone()).message.contains("without QUIC"));
        let _gateways = reach_by(|list, _| Err(Failure::new(Exit::Unreachable, format!("{list} is far away"))));
        let failure = failure(settings.clone());
        assert_eq!((failure.exit, &*failure.message), (Exit::Unreachable, "quic://a:1#sha256:00 is far away"));
        // What is said later counts.
        settings.lead_to("a:1").unwrap();
        assert_eq!((settings.bootstrap, settings.quic), (vec![Address::new("a", 1)], None));
    }
}
