//! Connecting to a ZooKeeper port: connect strings, four-letter words, and finding the brokers for `--zookeeper`.
//! The protocol is in the `zookeeper` crate.

pub mod shell;

use crate::exit::Exit;
use crate::failure::Failure;
use crate::progress::{Progress, ProgressMode};
use ::zookeeper::client::{ClientError, Session};
use client::Address;
use security::Protocol;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::str::FromStr;
use std::time::Duration;

const DEFAULT_PORT: u16 = 2181;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const WORD_RESPONSE_BYTES_MAX: u64 = 64 << 10;

/// `HOST[:PORT],…[/CHROOT]`, as in `zookeeper.connect`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectString {
    /// At least one.
    pub servers: Vec<Address>,
    /// Without a trailing slash, so empty for the root.
    pub chroot: String,
}

impl FromStr for ConnectString {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (list, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
        if chroot.contains([',', ':']) {
            return Err("the chroot path is written once, after the last server: a:2181,b:2181/kafka".to_owned());
        }

        let words = list.split(',').map(str::trim).filter(|word| !word.is_empty());
        let servers = words.map(server).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty());
        let servers = servers.ok_or("expected HOST:PORT,… with an optional /PATH at the end")?;
        Ok(ConnectString { servers, chroot: chroot.trim().trim_end_matches('/').to_owned() })
    }
}

fn server(word: &str) -> Option<Address> {
    let (host, port) = match word.rsplit_once(':') {
        Some((host, port)) if !word.ends_with(']') => (host, port.parse().ok().filter(|port| *port != 0)?),
        _ => (word, DEFAULT_PORT),
    };
    let host = if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) };
    (!host.contains(char::is_whitespace)).then(|| Address::new(host, port))
}

impl ConnectString {
    /// A session with the first server that grants one.
    fn open(&self, progress_mode: ProgressMode) -> Result<Session<TcpStream>, Failure> {
        let (mut causes, progress) = (Vec::new(), Progress::begin(progress_mode, ""));
        for server in &self.servers {
            progress
                .set_message(format!("waiting for {server} to open a ZooKeeper session; a broker's port never does"));
            match connect(server).map_err(ClientError::from).and_then(Session::open) {
                Ok(session) => return Ok(session),
                Err(error) => causes.push(format!("{server}: {error}")),
            }
        }
        Err(Failure::new(Exit::Unreachable, format!("no ZooKeeper port responds ({})", causes.join("; ")))
            .hint("zookeeper-server-start opens one, and so does a broker with zookeeper.listener"))
    }

    /// Prefixes a client's path with the chroot.
    fn absolute(&self, path: &str) -> String {
        if path == "/" && !self.chroot.is_empty() { self.chroot.clone() } else { format!("{}{path}", self.chroot) }
    }

    /// The live brokers' listeners that speak `protocol`, as a bootstrap list.
    pub(crate) fn brokers(&self, protocol: Protocol, progress_mode: ProgressMode) -> Result<String, Failure> {
        let (mut session, parent) = (self.open(progress_mode)?, self.absolute("/brokers/ids"));
        let failed = |error| Failure::failed(format!("{parent}: {error}"));
        let ids = session.children(&parent).map_err(|error| {
            failed(error).hint("give the same chroot path as the brokers' zookeeper.connect, as in HOST:2181/kafka")
        })?;

        let mut addresses = Vec::new();
        for id in ids {
            let registration: serde_json::Value = match session.content(&format!("{parent}/{id}")) {
                Ok(content) => serde_json::from_slice(&content.data).unwrap_or_default(),
                Err(ClientError::NoNode) => continue,
                Err(error) => return Err(failed(error)),
            };
            let endpoints = registration["endpoints"].as_array().into_iter().flatten();
            for (name, address) in endpoints.filter_map(|url| url.as_str()?.split_once("://")) {
                if registration["listener_security_protocol_map"][name].as_str().unwrap_or(name) == protocol.name() {
                    addresses.push(address.to_owned());
                }
            }
        }

        if addresses.is_empty() {
            return Err(Failure::failed(format!("{parent} lists no broker with a {} listener", protocol.name())));
        }
        Ok(addresses.join(","))
    }
}

/// Sends a four-letter word and returns the response; blocks.
pub fn four_letter_word(server: &Address, word: &[u8; 4]) -> io::Result<String> {
    let mut stream = connect(server)?;
    stream.write_all(word)?;

    let mut response = Vec::new();
    stream.take(WORD_RESPONSE_BYTES_MAX).read_to_end(&mut response)?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Connects to the first of a host's addresses that accepts; blocks.
pub fn connect(server: &Address) -> io::Result<TcpStream> {
    let mut last = io::Error::other("the host has no address");
    for address in (server.host.as_str(), server.port).to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(stream) => return stream.set_read_timeout(Some(READ_TIMEOUT)).map(|()| stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_strings() {
        let parsed: ConnectString = "a:1, b ,[::1]:2,[::1],/x/y/".parse().unwrap();
        let servers = [("a", 1), ("b", 2181), ("::1", 2), ("::1", 2181)].map(|(host, port)| Address::new(host, port));
        assert_eq!(parsed, ConnectString { servers: servers.to_vec(), chroot: "/x/y".to_owned() });
        assert_eq!((parsed.absolute("/"), parsed.absolute("/z")), ("/x/y".to_owned(), "/x/y/z".to_owned()));

        for text in ["", "/kafka", "a:x", "a:70000", "a:1/k,b:1/k", "a:1 b:1"] {
            assert!(text.parse::<ConnectString>().is_err(), "{text}");
        }
    }
}
