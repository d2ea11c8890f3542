//! Parses upstream addresses: a comma-separated list of `quic://HOST:PORT#sha256:<64 hex digits>`. Certificates are
//! verified in [`trust`](crate::trust).

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// The port of an address that has none.
pub const DEFAULT_PORT: u16 = 9092;

const SCHEME: &str = "quic://";
const HASH: &str = "sha256:";

/// A broker's host and port, from the command line or from a response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The UDP port.
    pub port: u16,
}

impl Address {
    /// True for `localhost` and addresses that never leave this machine.
    pub fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost") || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address { host, port } = self;
        if host.contains(':') { write!(f, "{SCHEME}[{host}]:{port}") } else { write!(f, "{SCHEME}{host}:{port}") }
    }
}

/// SHA-256 of a certificate in DER.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HASH)?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A bootstrap broker from the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Its address.
    pub address: Address,
    /// The fingerprint of its certificate, if one was given.
    pub fingerprint: Option<Fingerprint>,
}

/// What is wrong with an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpstreamError {
    /// The list has no address.
    #[error("an address is missing in `{list}`; expected quic://HOST:PORT, or a comma-separated list of them")]
    Empty {
        /// The list as it was given.
        list: String,
    },
    /// The scheme is missing or is not `quic://`.
    #[error("`{got}` does not begin with quic://; expected quic://HOST:PORT")]
    Scheme {
        /// The address as it was given.
        got: String,
    },
    /// The host is missing or invalid.
    #[error("`{got}` names no host; expected quic://HOST:PORT, an IPv6 address in brackets")]
    Host {
        /// The address as it was given.
        got: String,
    },
    /// The port is invalid.
    #[error("`{got}` has no usable port; expected quic://HOST:PORT with a port from 1 to 65535")]
    Port {
        /// The address as it was given.
        got: String,
    },
    /// The fingerprint after the `#` is invalid.
    #[error(
        "`{got}` has no usable fingerprint; expected #sha256: and 64 hexadecimal digits, the SHA-256 of the broker's certificate in \
         DER (openssl x509 -in FILE -outform der | sha256sum)"
    )]
    Fingerprint {
        /// The address as it was given.
        got: String,
    },
}

impl FromStr for Fingerprint {
    type Err = ();

    /// Parses `sha256:` and 64 hexadecimal digits. Colons, which openssl prints between pairs of digits, are ignored.
    fn from_str(text: &str) -> Result<Self, ()> {
        let digits: Vec<u8> = text.strip_prefix(HASH).ok_or(())?.bytes().filter(|byte| *byte != b':').collect();
        let mut bytes = [0; 32];
        if digits.len() != 2 * bytes.len() {
            return Err(());
        }
        for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
            let digit = |at: usize| char::from(pair[at]).to_digit(16).and_then(|value| u8::try_from(value).ok());
            *byte = digit(0).ok_or(())? << 4 | digit(1).ok_or(())?;
        }
        Ok(Fingerprint(bytes))
    }
}

impl FromStr for Upstream {
    type Err = UpstreamError;

    fn from_str(text: &str) -> Result<Self, UpstreamError> {
        let got = || text.to_owned();
        let rest = text
            .split_at_checked(SCHEME.len())
            .and_then(|(scheme, rest)| scheme.eq_ignore_ascii_case(SCHEME).then_some(rest))
            .ok_or_else(|| UpstreamError::Scheme { got: got() })?;
        let (authority, fingerprint) = match rest.split_once('#') {
            None => (rest, None),
            Some((authority, hash)) => {
                (authority, Some(hash.parse().map_err(|()| UpstreamError::Fingerprint { got: got() })?))
            }
        };
        let (host, port) = split(authority).ok_or_else(|| UpstreamError::Host { got: got() })?;
        let port = match port {
            None => DEFAULT_PORT,
            Some(digits) => {
                digits.parse().ok().filter(|port| *port > 0).ok_or_else(|| UpstreamError::Port { got: got() })?
            }
        };
        Ok(Upstream { address: Address { host: host.to_owned(), port }, fingerprint })
    }
}

/// Splits an address into the host, without brackets, and the unparsed port.
pub(crate) fn split(text: &str) -> Option<(&str, Option<&str>)> {
    if let Some((host, rest)) = text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        host.parse::<std::net::Ipv6Addr>().ok()?;
        return if rest.is_empty() { Some((host, None)) } else { Some((host, Some(rest.strip_prefix(':')?))) };
    }
    let (host, port) = text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port)));
    let is_host_char = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let is_host = !host.is_empty() && host.chars().all(is_host_char) && !port.is_some_and(|port| port.contains(':'));
    is_host.then_some((host, port))
}

/// Parses a comma-separated list of addresses.
///
/// # Errors
/// The error of the first invalid address.
pub fn parse_list(list: &str) -> Result<Vec<Upstream>, UpstreamError> {
    let parts: Vec<&str> = list.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        return Err(UpstreamError::Empty { list: list.to_owned() });
    }
    parts.into_iter().map(str::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEX: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1F";

    #[test]
    fn valid_addresses() {
        for (text, host, port) in [
            ("quic://broker-1.example:9093", "broker-1.example", 9093),
            ("quic://10.0.0.1", "10.0.0.1", 9092),
            ("quic://[::1]:1", "::1", 1),
            ("quic://[::1]", "::1", 9092),
        ] {
            let expect = Upstream { address: Address { host: host.to_owned(), port }, fingerprint: None };
            assert_eq!(text.parse(), Ok(expect), "{text}");
        }
    }

    #[test]
    fn fingerprints_with_and_without_colons() {
        let expect = Fingerprint(std::array::from_fn(|at| at as u8));
        let pairs: Vec<&str> = HEX.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).unwrap()).collect();
        for text in [format!("sha256:{HEX}"), format!("sha256:{}", pairs.join(":"))] {
            let upstream: Upstream = format!("quic://a:1#{text}").parse().unwrap();
            assert_eq!(upstream.fingerprint, Some(expect), "{text}");
        }
        assert_eq!(expect.to_string(), format!("sha256:{}", HEX.to_lowercase()));
    }

    #[test]
    fn invalid_addresses() {
        let got = |text: &str| text.parse::<Upstream>().unwrap_err().to_string();
        for (text, expect) in [
            ("a:1", "does not begin with quic://"),
            ("quic://", "names no host"),
            ("quic://:1", "names no host"),
            ("quic://::1:1", "in brackets"),
            ("quic://[a]:1", "names no host"),
            ("quic://a/b", "names no host"),
            ("quic://a:0", "no usable port"),
            ("quic://a:", "no usable port"),
            ("quic://a:65536", "no usable port"),
            ("quic://a:1#", "64 hexadecimal digits"),
            ("quic://a:1#sha256:00", "64 hexadecimal digits"),
            ("quic://a:1#sha1:00", "64 hexadecimal digits"),
        ] {
            assert!(got(text).contains(expect), "{text}: {}", got(text));
        }
        assert!(matches!(parse_list(" , "), Err(UpstreamError::Empty { .. })));
        assert_eq!(parse_list("quic://a, quic://b:1,").unwrap().len(), 2);
    }

    #[test]
    fn loopback_addresses() {
        for (host, expect) in
            [("localhost", true), ("127.0.0.9", true), ("::1", true), ("10.0.0.1", false), ("localhost.example", false)]
        {
            assert_eq!(Address { host: host.to_owned(), port: 1 }.is_loopback(), expect, "{host}");
        }
    }
}
