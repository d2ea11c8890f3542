//! Resolves and binds listening sockets. They are bound before log recovery, so that clients wait in the backlog
//! instead of being refused. All shards share one TCP socket, without `SO_REUSEPORT`, so that a second broker on the
//! same port fails.

use engine::io::SharedDatagrams;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::time::{Duration, Instant};

/// How long a port may stay in use after its process was killed.
const PORT_RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a socket cannot be bound.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The host cannot be resolved.
    #[error(
        "{host} cannot be resolved ({why}); name a host or an address of this machine, or none to serve all of its \
         addresses"
    )]
    Host {
        /// The name.
        host: String,
        /// The resolver's error.
        why: String,
    },
    /// The bind failed.
    #[error("cannot listen on {address}: {error}. {hint}")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// Its error.
        error: io::Error,
        /// What the operator can do.
        hint: &'static str,
    },
}

/// The dual-stack wildcard address with `port`.
pub fn everywhere(port: u16) -> SocketAddr {
    (Ipv6Addr::UNSPECIFIED, port).into()
}

/// Resolves a listener's address as Java does: an empty host means all addresses, and IPv4 is preferred to IPv6.
pub fn resolve(host: &str, port: u16) -> Result<SocketAddr, ListenError> {
    if host.is_empty() {
        return Ok(everywhere(port));
    }
    let addresses = addresses_of(host)?;
    let first = addresses.iter().find(|ip| ip.is_ipv4()).or(addresses.first()).copied();
    let unknown = || ListenError::Host { host: host.to_owned(), why: "it has no address".to_owned() };
    first.map(|ip| SocketAddr::new(ip, port)).ok_or_else(unknown)
}

/// All addresses of a host.
pub fn addresses_of(host: &str) -> Result<Vec<IpAddr>, ListenError> {
    let found = (host, 0).to_socket_addrs();
    let found = found.map_err(|error| ListenError::Host { host: host.to_owned(), why: error.to_string() })?;
    Ok(found.map(|address| address.ip()).collect())
}

/// Resolves per-host limits to per-address limits. Also returns a warning for each host that cannot be resolved.
pub fn addresses_of_all(hosts: Vec<(String, usize)>) -> (HashMap<IpAddr, usize>, Vec<String>) {
    let (mut found, mut unknown) = (HashMap::new(), Vec::new());
    for (host, value) in hosts {
        match addresses_of(&host) {
            Ok(addresses) => found.extend(addresses.into_iter().map(|ip| (ip.to_canonical(), value))),
            Err(_) => unknown.push(format!("{host} cannot be resolved, so its connection limit is ignored")),
        }
    }
    (found, unknown)
}

/// Binds and listens.
pub fn bind(address: SocketAddr) -> Result<TcpListener, ListenError> {
    retry_while_in_use(|| bind_once(address)).map_err(|error| refusal(address, error))
}

/// Binds one UDP socket per shard. Each receives the datagrams of its own connections.
pub fn bind_datagrams(address: SocketAddr, shards: usize) -> Result<SharedDatagrams, ListenError> {
    let bound = retry_while_in_use(|| or_ipv4(address, |address| transport_quic::bind(address, shards)));
    bound.map_err(|error| refusal(address, io::Error::new(error.kind(), format!("UDP: {error}"))))
}

fn refusal(address: SocketAddr, error: io::Error) -> ListenError {
    let hint = match error.kind() {
        io::ErrorKind::AddrInUse => {
            "Another process is using this port; stop it, or choose another with --listen or in listeners"
        }
        io::ErrorKind::PermissionDenied => {
            "Ports below 1024 need privileges; choose another with --listen or in listeners"
        }
        io::ErrorKind::AddrNotAvailable => {
            "This machine has no such address; choose one that it has with --listen or in listeners. Set the \
                 address that clients use in advertised.listeners"
        }
        _ if error.raw_os_error() == Some(libc::EMFILE) => "Raise the limit on open files (ulimit -n)",
        _ => "Choose another address with --listen or in listeners",
    };
    ListenError::Bind { address, error, hint }
}

/// Retries a bind, because the kernel closes the sockets of a killed process shortly after the process is gone.
fn retry_while_in_use<T>(bind: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let begin = Instant::now();
    loop {
        match bind() {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && begin.elapsed() < PORT_RELEASE_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(5));
            }
            bound => return bound,
        }
    }
}

pub(crate) fn bind_once(address: SocketAddr) -> io::Result<TcpListener> {
    or_ipv4(address, transport_tcp::bind)
}

/// On a system without IPv6, `[::]` stands for all IPv4 addresses.
fn or_ipv4<T>(address: SocketAddr, bind: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    match bind(address) {
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && is_without_ipv6(&error) => {
            bind((Ipv4Addr::UNSPECIFIED, address.port()).into())
        }
        bound => bound,
    }
}

fn is_without_ipv6(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpStream;

    #[test]
    fn hosts_resolve_as_in_java() {
        for (host, address) in
            [("127.0.0.1", "127.0.0.1:9"), ("", "[::]:9"), ("::1", "[::1]:9"), ("localhost", "127.0.0.1:9")]
        {
            assert_eq!(resolve(host, 9).expect(host), address.parse::<SocketAddr>().expect("a literal"), "{host}");
        }
        let error = resolve("no..host", 9).expect_err("a part of it is empty").to_string();
        assert!(error.starts_with("no..host cannot be resolved"), "{error}");
    }

    #[test]
    fn the_wildcard_address_serves_ipv4_and_ipv6() {
        let socket = bind(everywhere(0)).expect("a free port");
        let address = socket.local_addr().expect("bound");
        TcpStream::connect((Ipv4Addr::LOCALHOST, address.port())).expect("IPv4");
        if address.is_ipv6() && TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
            TcpStream::connect((Ipv6Addr::LOCALHOST, address.port())).expect("IPv6");
        }
    }

    #[test]
    fn a_taken_port_is_named() {
        let first = bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let address = first.local_addr().expect("bound");
        let error = bind(address).expect_err("taken").to_string();
        assert!(
            error.contains(&address.to_string()) && error.contains("Another process is using this port"),
            "{error}"
        );
    }
}
