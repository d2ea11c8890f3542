//! Brokers that are reached over QUIC (`quic://HOST:PORT`). This client speaks TCP only. The program that it is part of may have a
//! way: a gateway of its own, on this machine.

use super::address::Address;
use super::error::Error;
use crate::failure::Failure;
use crate::properties::Entry;
use std::net::SocketAddr;
use std::sync::{Mutex, OnceLock, PoisonError};

/// How such addresses begin.
const SCHEME: &str = "quic://";

/// Takes a list of addresses and the properties about TLS, and gives the one on this machine that leads to those brokers for
/// as long as the process lives.
pub type Gateway = fn(&str, &[Entry]) -> Result<SocketAddr, Failure>;

static GATEWAY: OnceLock<Gateway> = OnceLock::new();

/// The addresses that were found for lists. Some commands have several clients, which share a way.
static FOUND: Mutex<Vec<(String, Address)>> = Mutex::new(Vec::new());

/// Lends a gateway to all clients of this process. The first one stays.
pub fn reach_by(gateway: Gateway) {
    let _ = GATEWAY.set(gateway);
}

/// Whether a list names brokers that are reached over QUIC.
pub(super) fn is_meant(list: &str) -> bool {
    list.split(',').any(|address| address.trim_start().starts_with(SCHEME))
}

/// The address that leads to the brokers of a list.
pub(super) fn local(list: &str, tls: &[Entry]) -> Result<Address, Error> {
    let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, address)) = found.iter().find(|(known, _)| known == list) {
        return Ok(address.clone());
    }
    let missing = || Failure::usage(format!("{list}: this program was built without QUIC"));
    let gateway = GATEWAY.get().ok_or_else(missing).map_err(Error::Quic)?;
    let address = gateway(list, tls).map_err(Error::Quic)?;
    let address = Address::new(address.ip().to_string(), address.port());
    found.push((list.to_owned(), address.clone()));
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{Client, Settings};
    use crate::exit::Exit;

    #[test]
    fn lists_that_mean_quic() {
        for (list, expect) in [("quic://a", true), ("a:1, quic://b:2", true), ("a:1", false), ("PLAINTEXT://a", false)]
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
        reach_by(|list, _| Err(Failure::new(Exit::Unreachable, format!("{list} is far away"))));
        let failure = failure(settings.clone());
        assert_eq!((failure.exit, &*failure.message), (Exit::Unreachable, "quic://a:1#sha256:00 is far away"));
        // What is said later counts.
        settings.lead_to("a:1").unwrap();
        assert_eq!((settings.bootstrap, settings.quic), (vec![Address::new("a", 1)], None));
    }
}
