//! Reaches brokers over QUIC (`quic://HOST:PORT`). This client speaks only TCP, so the program that embeds it must
//! provide an in-process gateway.

#[doc(hidden)]
pub use crate::compat::in_quic::*;

use super::address::Address;
use super::error::Error;
use super::settings::Settings;
use crate::failure::Failure;
use nix::sys::signal::{SigSet, SigmaskHow};
use std::net::{SocketAddr, TcpStream};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// The prefix of QUIC addresses.
const SCHEME: &str = "quic://";

/// A gateway that runs in this process until it is dropped.
pub trait Gateway: Send {
    /// The local bootstrap address.
    fn address(&self) -> SocketAddr;
    /// The broker behind one of its ports.
    fn broker_at(&self, port: u16) -> Option<Address>;
    /// Why that broker could not be reached.
    fn failure_at(&self, _port: u16) -> Option<String> {
        None
    }
}

/// Starts a gateway for a bootstrap list. The gateway must serve only connections that [`is_own`] accepts.
pub type Start = fn(&str, &Settings) -> Result<Box<dyn Gateway>, Failure>;

static START: OnceLock<Start> = OnceLock::new();

/// The running gateways, by bootstrap list. Some commands have several clients, which share a gateway.
static GATEWAYS: Mutex<Vec<(String, Box<dyn Gateway>)>> = Mutex::new(Vec::new());

/// The local addresses of this process's connections that no gateway has checked yet.
static OWN_CONNECTIONS: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());

/// Stops all gateways when it is dropped. The kernel does not close a QUIC connection when its process exits, so the
/// broker would otherwise count it until its idle timeout.
#[must_use]
pub struct Gateways(());

impl Drop for Gateways {
    fn drop(&mut self) {
        lock(&GATEWAYS).clear();
    }
}

/// Registers how the clients of this process start gateways. Only the first call has an effect.
pub fn register_gateway(start: Start) -> Gateways {
    let _ = START.set(start);
    Gateways(())
}

/// Whether the connection from `peer` belongs to this process. Call it after the peer has sent data; it returns true
/// once per connection.
///
/// Any local user can reach a gateway's port, and without this check would be served with this user's certificate.
pub fn is_own(peer: SocketAddr) -> bool {
    let mut own = lock(&OWN_CONNECTIONS);
    own.iter().position(|end| *end == peer).map(|at| own.swap_remove(at)).is_some()
}

/// Records a connection for [`is_own`]. It must be called before anything is sent on the connection.
pub(super) fn register_connection(stream: &TcpStream) {
    if !lock(&GATEWAYS).is_empty() {
        lock(&OWN_CONNECTIONS).extend(stream.local_addr());
    }
}

/// The broker behind `address`, if that is a gateway's.
pub(super) fn broker_behind(address: &Address) -> Option<Address> {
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

/// Whether a bootstrap list names QUIC brokers. A certificate fingerprint counts too, so that the gateway can report
/// the missing scheme.
pub(super) fn is_quic_list(list: &str) -> bool {
    let list = list.to_ascii_lowercase();
    list.contains("#sha256:") || list.split(',').any(|address| address.trim_start().starts_with(SCHEME))
}

/// The local address of the gateway for `list`. Starts the gateway on first use.
pub(super) fn gateway_address(list: &str, settings: &Settings) -> Result<Address, Error> {
    let mut gateways = lock(&GATEWAYS);
    let at = gateways.iter().position(|(known, _)| known == list).unwrap_or(gateways.len());
    if at == gateways.len() {
        let missing = || Failure::usage(format!("{list}: this program was built without QUIC"));
        let start = START.get().ok_or_else(missing).map_err(Error::Setup)?;
        // The gateway's thread inherits this mask and so receives no signals, which a command may want to wait for
        // later.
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
    fn quic_lists_are_recognized() {
        for (list, expect) in [("quic://a", true), ("a:1, QUIC://b:2", true), ("a:1", false), ("PLAINTEXT://a", false)]
        {
            assert_eq!(is_quic_list(list), expect, "{list}");
        }
    }

    #[test]
    fn the_gateway_gets_the_list_as_it_was_given() {
        let mut settings = Settings::default();
        settings.set_bootstrap("quic://a:1#sha256:00").unwrap();
        assert!(settings.bootstrap.is_empty());
        let failure = |settings| Failure::from(Client::connect(settings).unwrap_err());
        assert!(failure(settings.clone()).message.contains("without QUIC"));
        let _gateways = register_gateway(|list, _| Err(Failure::new(Exit::Unreachable, format!("{list} is far away"))));
        let failure = failure(settings.clone());
        assert_eq!((failure.exit, &*failure.message), (Exit::Unreachable, "quic://a:1#sha256:00 is far away"));
        // A later bootstrap list replaces the earlier one.
        settings.set_bootstrap("a:1").unwrap();
        assert_eq!((settings.bootstrap, settings.quic), (vec![Address::new("a", 1)], None));
    }
}
