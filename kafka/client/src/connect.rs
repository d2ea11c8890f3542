//! Opens a connection and verifies with ApiVersions that the peer is a Kafka broker. Reports a cause for each address
//! that fails.

use super::address::Address;
use super::connection::Connection;
use super::error::{Cause, Error, Unreachable};
use super::settings::Transport;
use super::versions::SupportedVersions;
use protocol::ErrorCode;
use protocol::messages::ApiVersionsRequest;
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The client software name in our ApiVersions requests.
const CLIENT_SOFTWARE_NAME: &str = "ringlog-cli";

/// Connects to the first address at which a broker responds. All addresses share one `timeout`.
pub(super) fn first(
    addresses: &[Address],
    client_id: &str,
    way: &Transport,
    timeout: Duration,
) -> Result<Connection, Unreachable> {
    let deadline = Instant::now() + timeout;
    let mut attempts = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        // The remaining time is divided evenly, so that an address that drops packets cannot starve the others.
        let left = deadline.saturating_duration_since(Instant::now());
        let share = left / u32::try_from(addresses.len() - index).unwrap_or(u32::MAX);
        match one(address, client_id, way, share.max(Duration::from_millis(1))) {
            Ok(connection) => return Ok(connection),
            Err(cause) => attempts.push((address.clone(), cause)),
        }
    }
    Err(Unreachable { attempts, named_by_cluster: false })
}

/// Connects to one address, and fetches the broker's API versions.
pub(super) fn one(address: &Address, client_id: &str, way: &Transport, timeout: Duration) -> Result<Connection, Cause> {
    let deadline = Instant::now() + timeout;
    let stream = match &way.door {
        Some(door) => door().map_err(Cause::Io)?,
        None => open(address, deadline, timeout)?,
    };
    stream.set_nodelay(true).map_err(Cause::Io)?;
    stream.set_read_timeout(Some(timeout)).and_then(|()| stream.set_write_timeout(Some(timeout))).map_err(Cause::Io)?;
    let stream = way.protection.open(stream, &address.host).map_err(|error| cause(error, timeout))?;
    let connection = Connection::new(stream, address.clone(), client_id);
    fetch_api_versions(connection, deadline, timeout)
}

/// Tries each IP address that the host name resolves to.
fn open(address: &Address, deadline: Instant, timeout: Duration) -> Result<TcpStream, Cause> {
    let mut last = Cause::Name("it stands for no address".to_owned());
    for socket in resolve(address, timeout)? {
        let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        match TcpStream::connect_timeout(&socket, left) {
            Ok(stream) => {
                super::quic::register_connection(&stream);
                return Ok(stream);
            }
            Err(error) => last = cause(error, timeout),
        }
    }
    Err(last)
}

/// Resolves a host name. The C library's resolver has no timeout, so it runs on a thread that is abandoned if it takes
/// too long.
fn resolve(address: &Address, timeout: Duration) -> Result<Vec<SocketAddr>, Cause> {
    if let Ok(ip) = address.host.parse() {
        return Ok(vec![SocketAddr::new(ip, address.port)]);
    }
    let (sender, receiver) = mpsc::channel();
    let target = (address.host.clone(), address.port);
    std::thread::spawn(move || sender.send(target.to_socket_addrs().map(Iterator::collect)));
    match receiver.recv_timeout(timeout) {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => Err(Cause::Name(resolver_message(&error))),
        Err(_) => Err(Cause::Name(format!("DNS lookup timed out after {} ms", timeout.as_millis()))),
    }
}

/// The resolver's message, without the prefix that std adds.
fn resolver_message(error: &io::Error) -> String {
    let text = error.to_string();
    text.rsplit(": ").next().unwrap_or(&text).to_owned()
}

fn cause(error: io::Error, timeout: Duration) -> Cause {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => Cause::RefusedConnection,
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => Cause::Timeout(timeout),
        io::ErrorKind::PermissionDenied if error.raw_os_error().is_none() => Cause::Security(error),
        io::ErrorKind::UnexpectedEof => Cause::Security(io::Error::other(
            "it closed the connection during SASL authentication; does its listener use TLS?",
        )),
        _ => Cause::Io(error),
    }
}

/// Sends ApiVersions, which also verifies that the peer is a broker.
fn fetch_api_versions(mut connection: Connection, deadline: Instant, timeout: Duration) -> Result<Connection, Cause> {
    let request = crate::api_versions_request(CLIENT_SOFTWARE_NAME);
    let mut version = 3;
    loop {
        let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
        let versioned_request = if version == 0 { ApiVersionsRequest::default() } else { request.clone() };
        let reply = connection
            .request_in_version(&versioned_request, version, left)
            .map_err(|error| handshake_failure(error, timeout))?;
        let response = reply.read();
        // A broker that does not support this version responds in version 0, so the request is repeated in that
        // version.
        if response.error_code == ErrorCode::UnsupportedVersion.code() && version > 0 {
            version = 0;
            continue;
        }
        if response.error_code != 0 {
            return Err(Cause::NotKafka(format!("it responds to ApiVersions with error {}", response.error_code)));
        }
        connection.served = SupportedVersions::new(&response);
        return Ok(connection);
    }
}

/// Diagnoses a failure of the first request on a connection.
fn handshake_failure(error: Error, timeout: Duration) -> Cause {
    match error {
        Error::Late { .. } => Cause::Timeout(timeout),
        Error::Lost { cause, .. } if cause.kind() == io::ErrorKind::UnexpectedEof => {
            Cause::NotKafka("connection closed; it may require TLS or SASL, see --command-config".to_owned())
        }
        Error::Lost { cause, .. } if cause.kind() == io::ErrorKind::InvalidData => {
            let text = cause.to_string();
            // An HTTP response starts with "HTTP", which the error reports as an oversized frame length.
            let is_web = text.contains(&u32::from_be_bytes(*b"HTTP").to_string());
            Cause::NotKafka(if is_web { "it responds as a web server or proxy does".to_owned() } else { text })
        }
        Error::Lost { cause: error, .. } => cause(error, timeout),
        Error::Unreadable { cause, .. } => Cause::NotKafka(cause.to_string()),
        other => Cause::NotKafka(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::TcpListener;

    const SHORT: Duration = Duration::from_millis(300);
    const HANG: Duration = Duration::from_secs(60);

    fn address_of(listener: &TcpListener) -> Address {
        Address::new("127.0.0.1", listener.local_addr().unwrap().port())
    }

    /// An address that refuses connections. A port that was merely released could be given to another test.
    fn refusing_address(listener: &TcpListener) -> Address {
        Address::new("127.0.0.2", listener.local_addr().unwrap().port())
    }

    /// Starts a server that sends `bytes` to its first client, and then closes the connection.
    fn serve_bytes(bytes: &'static [u8]) -> Address {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = address_of(&listener);
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = [0; 64];
            let _ = io::Read::read(&mut stream, &mut request);
            let _ = stream.write_all(bytes);
        });
        address
    }

    #[test]
    fn a_closed_port_refuses_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(matches!(
            one(&refusing_address(&listener), "t", &Transport::default(), HANG),
            Err(Cause::RefusedConnection)
        ));
    }

    #[test]
    fn a_silent_listener_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let start = Instant::now();
        assert!(matches!(one(&address_of(&listener), "t", &Transport::default(), SHORT), Err(Cause::Timeout(_))));
        // `bench timing` checks this measurement.
        println!("timing: connect-timeout {} 0 timeout of {SHORT:?}", start.elapsed().as_micros());
    }

    #[test]
    fn other_protocols_are_reported_as_not_kafka() {
        for bytes in
            [&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], b"", b"\x15\x03\x03\x00\x02\x02\x46", b"\0\0\0\x05\0\0\0\0\x07"]
        {
            let got = one(&serve_bytes(bytes), "t", &Transport::default(), HANG);
            let Err(Cause::NotKafka(why)) = &got else { panic!("{bytes:?}: {got:?}") };
            assert_eq!(why.contains("web server"), bytes.starts_with(b"HTTP"), "{why}");
        }
    }

    #[test]
    fn an_unresolvable_name_is_reported() {
        // The resolver rejects an empty label without asking a name server.
        let got = one(&Address::new("no-such-host..invalid", 9092), "t", &Transport::default(), HANG);
        assert!(matches!(got, Err(Cause::Name(_))), "{got:?}");
    }

    #[test]
    fn all_addresses_share_one_timeout() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let refused = refusing_address(&silent);
        let start = Instant::now();
        let error = first(&[address_of(&silent), refused], "t", &Transport::default(), SHORT).unwrap_err();
        assert!(
            matches!(error.attempts[0].1, Cause::Timeout(_)) && matches!(error.attempts[1].1, Cause::RefusedConnection)
        );
        // `bench timing` checks this measurement.
        println!("timing: connect-timeout {} 0 timeout of {SHORT:?}", start.elapsed().as_micros());
    }
}
