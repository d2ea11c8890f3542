//! Reads `zoo.cfg` or `zookeeper.properties`, and `myid`, as ZooKeeper's `QuorumPeerConfig` does. Changes nothing.

use super::{MYID_MAX, is_wildcard, mapped_protocol};
use crate::config::shell_syntax;
use cli::client::Address;
use cli::properties::{self, Entry};
use std::fs;
use std::path::{Path, PathBuf};

/// Keys with this prefix are settings for the controller. ZooKeeper accepts unknown keys, so the file stays valid for
/// it.
const OWN_PREFIX: &str = "ringlog.";
const USED: [&str; 6] =
    ["dataDir", "clientPort", "clientPortAddress", "quorumListenOnAllIPs", "dynamicConfigFile", "peerType"];
/// ZooKeeper's security settings. They are refused, because ignoring one would leave a port unprotected.
const PROTECTIONS: [&str; 6] = [
    "secureClientPort",
    "sslQuorum",
    "quorum.auth.enableSasl",
    "requireClientAuthScheme",
    "sessionRequireClientSASLAuth",
    "enforce.auth.enabled",
];
const SERVER_SYNTAX: &str = "HOST:QUORUM_PORT:ELECTION_PORT with two different ports, as in zk1:2888:3888";

/// A `server.N` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) id: i32,
    /// The quorum address, which becomes the controller listener.
    pub(crate) quorum: Address,
    pub(crate) election_port: u16,
    pub(crate) is_observer: bool,
    client: Option<Address>,
}

/// One server's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ZooCfg {
    pub(crate) data_dir: PathBuf,
    /// The host is empty for all addresses.
    pub(crate) client: Address,
    pub(crate) myid: i32,
    /// Empty for a standalone server. Otherwise one of them has `myid`.
    pub(crate) servers: Vec<Server>,
    pub(crate) listens_on_all_ips: bool,
    /// The `ringlog.*` entries, as `KEY=VALUE` overrides for the controller.
    pub(crate) overrides: Vec<String>,
    /// Keys without effect.
    pub(crate) unused: Vec<String>,
}

impl ZooCfg {
    /// The error names the file, the line and the fix.
    pub(crate) fn read(path: &Path) -> Result<ZooCfg, String> {
        let file = Properties::read(path)?;
        let is_on = |entry: &&Entry| !entry.value.eq_ignore_ascii_case("false");
        if let Some(entry) = PROTECTIONS.iter().filter_map(|key| file.find(key)).find(is_on) {
            let why = "the client port has no TLS or authentication, and ringlog.* settings secure the quorum port: see docs/migration.md";
            return Err(file.error(entry, why));
        }

        let missing = |line: &str| format!("{}: a line like {line} is missing", path.display());
        let data_dir = file.find("dataDir").ok_or_else(|| missing("dataDir=/var/lib/zookeeper"))?;
        if data_dir.value.contains(" #") || data_dir.value.contains(',') || data_dir.value.starts_with(['"', '\'']) {
            return Err(file.error(data_dir, "expected one directory, without quotes, commas or comments"));
        }
        if let Some((_, why)) = shell_syntax(Path::new(&data_dir.value)).filter(|(part, _)| !part.is_dir()) {
            return Err(file.error(data_dir, why));
        }
        let data_dir = PathBuf::from(&data_dir.value);

        let servers = match file.find("dynamicConfigFile") {
            Some(entry) => Properties::read(Path::new(&entry.value))?.servers()?,
            None => file.servers()?,
        };
        let myid = match &servers[..] {
            [] => 1,
            [only] => only.id,
            _ => read_myid(&data_dir.join("myid"), &servers)?,
        };

        let host = file.find("clientPortAddress").map_or("", |entry| entry.value.trim_matches(['[', ']']));
        let inline = servers.iter().find(|it| it.id == myid).and_then(|own| own.client.clone());
        let client = match (file.find("clientPort"), inline) {
            (Some(entry), inline) => {
                let port = port(&entry.value).ok_or_else(|| file.error(entry, "expected a port from 1 to 65535"))?;
                if inline.as_ref().is_some_and(|inline| inline.port != port) {
                    return Err(file.error(entry, &format!("server.{myid} names another client port; remove one")));
                }
                inline.filter(|inline| !is_wildcard(&inline.host)).unwrap_or(Address::new(host, port))
            }
            (None, Some(inline)) if is_wildcard(&inline.host) => Address::new(host, inline.port),
            (None, inline) => inline.ok_or_else(|| missing("clientPort=2181"))?,
        };

        let (mut overrides, mut unused) = (Vec::new(), Vec::new());
        for Entry { key, value, .. } in &file.entries {
            match key.strip_prefix(OWN_PREFIX) {
                Some(key) => overrides.push(format!("{key}={value}")),
                None if USED.contains(&key.as_str()) || key.starts_with("server.") => {}
                None => unused.push(key.clone()),
            }
        }
        let listens_on_all_ips =
            file.find("quorumListenOnAllIPs").is_some_and(|it| it.value.eq_ignore_ascii_case("true"));
        Ok(ZooCfg { data_dir, client, myid, servers, listens_on_all_ips, overrides, unused })
    }

    /// Whether the file, even an invalid one, is known to describe no more than one server.
    pub(crate) fn is_standalone(path: &Path) -> bool {
        Properties::read(path).is_ok_and(|file| {
            let servers = file.entries.iter().filter(|it| it.key.to_ascii_lowercase().starts_with("server"));
            servers.count() < 2 && file.find("dynamicConfigFile").is_none()
        })
    }

    /// Whether the quorum port authenticates its clients.
    pub(crate) fn has_authentication(&self) -> bool {
        let value = |key: &str| self.overrides.iter().rev().find_map(|it| it.strip_prefix(key)?.strip_prefix('='));
        let client_auth = value("listener.name.ensemble.ssl.client.auth").or(value("ssl.client.auth"));
        let protocol = value("listener.security.protocol.map").and_then(mapped_protocol).unwrap_or_default();
        protocol.has_sasl() || (protocol.has_tls() && client_auth == Some("required"))
    }

    /// Where a process on this machine reaches the client port.
    pub(crate) fn local_client(&self) -> Address {
        if is_wildcard(&self.client.host) { Address::new("localhost", self.client.port) } else { self.client.clone() }
    }
}

struct Properties<'a> {
    path: &'a Path,
    entries: Vec<Entry>,
}

impl<'a> Properties<'a> {
    fn read(path: &'a Path) -> Result<Self, String> {
        let bytes = fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let entries =
            properties::parse(&bytes).map_err(|error| format!("{}:{}: {error}", path.display(), error.line))?;
        Ok(Properties { path, entries })
    }

    fn find(&self, key: &str) -> Option<&Entry> {
        self.entries.iter().rfind(|entry| entry.key == key).filter(|entry| !entry.value.is_empty())
    }

    fn error(&self, entry: &Entry, why: &str) -> String {
        format!("{}:{}: {}={}: {why}", self.path.display(), entry.line, entry.key, entry.value)
    }

    fn servers(&self) -> Result<Vec<Server>, String> {
        let mut servers: Vec<Server> = Vec::new();
        // A misspelt key must not turn the members of an ensemble into standalone servers.
        for entry in self.entries.iter().filter(|it| it.key.starts_with("server.") || server(0, &it.value).is_some()) {
            let id = entry.key.strip_prefix("server.").and_then(|id| id.parse().ok());
            let id = id.filter(|id| (0..=MYID_MAX).contains(id));
            let id =
                id.ok_or_else(|| self.error(entry, &format!("expected the key server.N, with N up to {MYID_MAX}")))?;
            let new =
                server(id, &entry.value).ok_or_else(|| self.error(entry, &format!("expected {SERVER_SYNTAX}")))?;

            match servers.iter().find(|other| other.id == id || other.quorum == new.quorum) {
                Some(other) if *other == new => {}
                Some(other) => {
                    return Err(self.error(entry, &format!("server.{} already has this id or address", other.id)));
                }
                None => servers.insert(servers.partition_point(|other| other.id < id), new),
            }
        }

        if !servers.is_empty() && servers.iter().all(|it| it.is_observer) {
            return Err(format!("{}: every server is an observer; at least one must vote", self.path.display()));
        }
        Ok(servers)
    }
}

/// `HOST:PORT:PORT[:ROLE][;[HOST:]PORT]`. Of several addresses, separated by `|`, the first counts.
fn server(id: i32, text: &str) -> Option<Server> {
    let (text, client) = match text.split_once(';') {
        Some((text, client)) => {
            let (host, client_port) = client.rsplit_once(':').unwrap_or(("", client));
            (text, Some(Address::new(host.trim_matches(['[', ']', ' ']), port(client_port)?)))
        }
        None => (text, None),
    };
    let (text, is_observer) = match text.trim().rsplit_once(':')? {
        (rest, role) if role.eq_ignore_ascii_case("observer") => (rest, true),
        (rest, role) if role.eq_ignore_ascii_case("participant") => (rest, false),
        _ => (text, false),
    };

    let mut parts = text.split('|').next()?.rsplitn(3, ':');
    let (election_port, quorum_port, host) = (port(parts.next()?)?, port(parts.next()?)?, parts.next()?.trim());
    let is_name = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).or(is_name.then_some(host))?;
    let quorum = Address::new(host, quorum_port);
    (quorum_port != election_port).then_some(Server { id, quorum, election_port, is_observer, client })
}

fn port(text: &str) -> Option<u16> {
    text.trim().parse().ok().filter(|port| *port != 0)
}

fn read_myid(path: &Path, servers: &[Server]) -> Result<i32, String> {
    let ids = cli::client::text::joined(servers.iter().map(|it| it.id), ", ");
    let wrong =
        |why: String| format!("{}: {why}. It must hold the N of this host's server.N line: {ids}", path.display());

    // On Windows, `echo "1" > myid` keeps the quotes.
    let text = client::input::read(path).map_err(|error| wrong(error.to_string()))?.replace('"', "");
    let line = text.trim().lines().next().unwrap_or_default().trim();
    let id = line.parse().ok().filter(|id| servers.iter().any(|it| it.id == *id));
    id.ok_or_else(|| wrong(format!("it holds `{}`", line.chars().take(40).collect::<String>())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &str = "clientPort=2181\nserver.1=a:2888:3888\nserver.2=b:2888:3888\n";

    fn read(text: &str, myid: &[u8]) -> Result<ZooCfg, String> {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("myid"), myid).unwrap();
        fs::write(dir.path().join("zoo.cfg"), format!("\u{feff}dataDir = {} \r\n{text}", dir.path().display()))
            .unwrap();
        ZooCfg::read(&dir.path().join("zoo.cfg"))
    }

    #[test]
    fn server_lines_of_every_form() {
        let text = "server.3=[::1]:1:2:observer\nserver.2=0.0.0.0:3:4:participant;h:5\nserver.1=a:6:7|b:8:9;10\n\
                    tickTime=2000\nringlog.num.partitions=3";
        let cfg = read(text, b"2").unwrap();
        let servers =
            cfg.servers.iter().map(|it| format!("{} {} {} {}", it.id, it.quorum, it.election_port, it.is_observer));
        assert_eq!(servers.collect::<Vec<_>>(), ["1 a:6 7 false", "2 0.0.0.0:3 4 false", "3 [::1]:1 2 true"]);
        assert_eq!(cfg.client, Address::new("h", 5));
        assert_eq!((cfg.overrides, cfg.unused), (vec!["num.partitions=3".to_owned()], vec!["tickTime".to_owned()]));
    }

    #[test]
    fn myid_as_editors_and_shells_save_it() {
        for myid in [&b"2"[..], b" 2 \r\n\r\n", b"\xef\xbb\xbf2\n", b"\xff\xfe2\0\r\0\n\0", b"\"2\" \r\n"] {
            assert_eq!(read(TWO, myid).unwrap().myid, 2, "{myid:?}");
        }
        for myid in [&b""[..], b"3", b"server.2"] {
            assert!(read(TWO, myid).unwrap_err().contains("server.N line: 1, 2"), "{myid:?}");
        }
    }

    #[test]
    fn a_mistake_is_reported_with_its_line() {
        for (line, expected) in [
            ("server.3=c:2888", "ELECTION_PORT"),
            ("server.3=c:2888:3888 # third", "ELECTION_PORT"),
            ("server3=c:2888:3888", "server.N"),
            ("server.2=c:2888:3888", "server.2 already"),
            ("server.3=a:2888:3889", "server.1 already"),
            ("clientPort=x", "a port"),
            ("sslQuorum=true", "no TLS"),
            ("dataDir=/x # data", "comments"),
        ] {
            let error = read(&format!("{TWO}{line}"), b"1").unwrap_err();
            assert!(error.contains(&format!("zoo.cfg:5: {line}: ")) && error.contains(expected), "{error}");
        }
    }
}
