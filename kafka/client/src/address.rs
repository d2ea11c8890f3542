//! Parses broker addresses: `host:port`, and lists of them. Connecting to them is in [`connect`](super::connect).

use std::fmt;
use std::str::FromStr;

/// The port of an address that does not specify one.
pub const DEFAULT_PORT: u16 = 9092;

/// A broker's host and port, as the user gave it or as metadata advertises it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl Address {
    /// An address from its parts.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Address { host: host.into(), port }
    }

    /// The address to show to the user. For an in-process QUIC gateway, it is the address of the broker behind it.
    #[must_use]
    pub fn shown(&self) -> Address {
        super::quic::broker_behind(self).unwrap_or_else(|| self.clone())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address { host, port } = self.shown();
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Why an address is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The list has no address.
    #[error("an address is missing in `{list}`; expected HOST:PORT, or a comma-separated list of them")]
    Empty {
        /// The list as it was given.
        list: String,
    },
    /// The text after the last colon is not a valid port.
    #[error("`{got}` has no usable port; expected HOST:PORT with a port from 1 to 65535")]
    Port {
        /// The address as it was given.
        got: String,
    },
    /// The host is empty or has invalid characters.
    #[error("`{got}` names no host; expected HOST:PORT, an IPv6 host in brackets")]
    Host {
        /// The address as it was given.
        got: String,
    },
}

impl FromStr for Address {
    type Err = AddressError;

    /// Parses `host`, `host:port` or `[v6]:port`, with an optional `LISTENER://` prefix, as Kafka does.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        let bare = text.split_once("://").map_or(text, |(_, rest)| rest);
        let (host, port) = split(bare);
        let is_host_char = |c: char| c.is_ascii_alphanumeric() || "-%._:".contains(c);
        if host.is_empty() || !host.chars().all(is_host_char) {
            return Err(AddressError::Host { got: text.to_owned() });
        }
        let port = match port {
            None => DEFAULT_PORT,
            Some(digits) => {
                digits.parse().ok().filter(|port| *port > 0).ok_or(AddressError::Port { got: text.to_owned() })?
            }
        };
        Ok(Address::new(host, port))
    }
}

/// Splits an address into host and port, and strips the brackets. Without brackets, the last colon starts the port.
fn split(text: &str) -> (&str, Option<&str>) {
    if let Some((host, rest)) = text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        return (host, rest.strip_prefix(':').or(if rest.is_empty() { None } else { Some(rest) }));
    }
    match text.rsplit_once(':') {
        Some((host, port)) => (host, Some(port)),
        None => (text, None),
    }
}

/// Parses a comma-separated list of addresses.
pub fn parse_list(list: &str) -> Result<Vec<Address>, AddressError> {
    let parts: Vec<&str> = list.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        return Err(AddressError::Empty { list: list.to_owned() });
    }
    parts.into_iter().map(str::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_addresses_are_parsed() {
        for (text, host, port) in [
            ("localhost:9092", "localhost", 9092),
            ("localhost", "localhost", 9092),
            ("10.0.0.1:1", "10.0.0.1", 1),
            ("[::1]:9093", "::1", 9093),
            ("[::1]", "::1", 9092),
            ("::1:9093", "::1", 9093),
            ("PLAINTEXT://kafka-1.example:29092", "kafka-1.example", 29092),
        ] {
            assert_eq!(text.parse(), Ok(Address::new(host, port)), "{text}");
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in ["localhost:", "localhost:0", "localhost:65536", "localhost:x", "[::1]x"] {
            assert_eq!(text.parse::<Address>(), Err(AddressError::Port { got: text.to_owned() }));
        }
        for text in [":9092", "a b:1", "http://a/b:1"] {
            assert_eq!(text.parse::<Address>(), Err(AddressError::Host { got: text.to_owned() }));
        }
    }

    #[test]
    fn lists() {
        let two = vec![Address::new("a", 1), Address::new("b", 9092)];
        assert_eq!(parse_list("a:1, b"), Ok(two.clone()));
        assert_eq!(parse_list("a:1,b,"), Ok(two));
        assert_eq!(parse_list(" , "), Err(AddressError::Empty { list: " , ".to_owned() }));
    }

    #[test]
    fn display_and_parse_round_trip() {
        for text in ["a:1", "[::1]:9093"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
    }
}
