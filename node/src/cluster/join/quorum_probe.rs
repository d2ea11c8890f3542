//! Finds out whether a running cluster has a voter at this node's controller address, before the node creates a cluster
//! there.
//!
//! The first node of a cluster has no other controller in its settings, and an empty or outdated disk does not show
//! that it has had peers. But those peers keep sending it Vote and BeginQuorumEpoch requests, which only a voter gets.
//! Nodes that merely wait to join send other requests.

use protocol::ApiKey;
use protocol::messages::ApiVersionsResponse;
use protocol::messages::api_versions::ApiVersion;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

/// By default, a leader contacts an unresponsive voter twice per second, and a candidate does so at least once per
/// second.
const LISTEN_FOR: Duration = Duration::from_millis(1_200);
const RETRY_BACKOFF: Duration = Duration::from_millis(10);
const REQUEST_WITHIN: Duration = Duration::from_millis(300);
/// An upper bound on the requests that are read here.
const REQUEST_BYTES_MAX: u32 = 64 << 10;

/// Fails if a node treats `address` as one of its voters; blocks. Peers that use TLS or SASL are not recognized.
pub(crate) fn check_no_raft_peer(address: SocketAddr) -> Result<(), String> {
    // If the port cannot be bound, the start reports that later.
    match first_raft_peer(address).ok().flatten() {
        None => Ok(()),
        Some(peer) => Err(format!(
            "the node at {peer} has a voter of its cluster at {address}, so this node would create a second cluster. Is its disk \
             mounted? To rebuild it, start it with an empty log directory, and with --join and another controller's address"
        )),
    }
}

fn first_raft_peer(address: SocketAddr) -> io::Result<Option<IpAddr>> {
    let listener = TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;

    let began = Instant::now();
    while began.elapsed() < LISTEN_FOR {
        match listener.accept() {
            Ok((mut socket, peer)) => {
                if sends_raft_request(&mut socket).unwrap_or(false) {
                    return Ok(Some(peer.ip()));
                }
            }
            Err(_) => thread::sleep(RETRY_BACKOFF),
        }
    }
    Ok(None)
}

/// Responds to the ApiVersions request that opens a link, and looks at the next one.
fn sends_raft_request(socket: &mut TcpStream) -> io::Result<bool> {
    socket.set_read_timeout(Some(REQUEST_WITHIN))?;
    let (key, version, correlation_id) = read_header(socket)?;
    if key != ApiKey::ApiVersions as i16 {
        return Ok(false);
    }

    let rows = raft::VERSIONS.iter();
    let api_keys = rows.map(|row| ApiVersion { api_key: row.key as i16, min_version: row.min, max_version: row.max });
    let response = ApiVersionsResponse { api_keys: api_keys.collect(), ..Default::default() };
    let mut writer = protocol::Writer::new();
    let frame = writer.begin_frame();
    writer.put_encoded(&correlation_id.to_be_bytes());
    response.encode(&mut writer, version).and_then(|()| writer.end_frame(frame)).map_err(io::Error::other)?;
    socket.write_all(writer.as_bytes())?;

    let (key, ..) = read_header(socket)?;
    Ok(key == ApiKey::Vote as i16 || key == ApiKey::BeginQuorumEpoch as i16)
}

/// Reads a whole request, and returns its API key, version and correlation id.
fn read_header(socket: &mut TcpStream) -> io::Result<(i16, i16, i32)> {
    let mut size = [0; 4];
    socket.read_exact(&mut size)?;
    let mut frame = vec![0; u32::from_be_bytes(size).min(REQUEST_BYTES_MAX) as usize];
    socket.read_exact(&mut frame)?;

    let mut reader = protocol::Reader::new(&frame);
    let header = reader.i16().and_then(|key| Ok((key, reader.i16()?, reader.i32()?)));
    header.map_err(io::Error::other)
}
