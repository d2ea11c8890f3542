//! Which port leads to which broker, kept on disk. Clients outlive a gateway and never say which cluster they expect,
//! so a port must keep its meaning while its gateway is down. Ports are chosen in [`nodes`](crate::nodes).
//!
//! Gateways share a state directory. Each writes one file, named after the listen address that it has bound, and reads
//! all:
//!
//! ```text
//! 127.0.0.1:9092.ports    upstream quic://a:9092 quic://b:9092
//!                         cluster MkU3OEVBNTcwNTJENDM2Qg                once it is known
//!                         broker 1 9094 1798547226 quic://a:9092     id, local port, renewal in Unix seconds, address
//! ```
//!
//! Gateways that share the directory never take each other's ports, even while the owner is stopped. Releases up to 0.2
//! kept no record.

use crate::limits::LEASE_S;
use crate::upstream::{Address, Upstream};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const SUFFIX: &str = ".ports";

/// A broker's claim to a local port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) port: u16,
    pub(crate) renewed_s: u64,
    /// `None` if it was learned from another upstream, and so may belong to another cluster.
    pub(crate) address: Option<Address>,
}

/// By broker id.
pub(crate) type Leases = BTreeMap<i32, Lease>;

/// One gateway's view of the state directory.
#[derive(Debug)]
pub(crate) struct LeaseStore {
    dir: PathBuf,
    listen: SocketAddr,
    upstream: Vec<String>,
    /// The cluster that the ports lead to.
    pub(crate) cluster_id: Option<String>,
}

/// systemd's `StateDirectory=`, or the user's XDG state directory.
pub(crate) fn default_dir() -> io::Result<PathBuf> {
    let below = |(variable, path)| {
        let base = std::env::split_paths(&std::env::var_os(variable)?).next()?;
        base.is_absolute().then(|| base.join(path))
    };
    // systemd's may also be a broker's log directory, where only `.ringlog` is ours.
    let choices = [
        ("STATE_DIRECTORY", ".ringlog/gateway"),
        ("XDG_STATE_HOME", "ringlog/gateway"),
        ("HOME", ".local/state/ringlog/gateway"),
    ];
    choices.into_iter().find_map(below).ok_or_else(|| io::Error::other("HOME is not set"))
}

pub(crate) fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

impl LeaseStore {
    /// Returns the unexpired leases of the previous run. Fails if they cannot be read or written.
    pub(crate) fn open(dir: &Path, listen: SocketAddr, upstream: &[Upstream]) -> io::Result<(LeaseStore, Leases)> {
        fs::create_dir_all(dir).map_err(with_path(dir))?;
        let upstream = upstream.iter().map(|upstream| upstream.address.to_string()).collect();
        let mut store = LeaseStore { dir: dir.to_owned(), listen, upstream, cluster_id: None };
        let (leases, cluster_id) = store.read(listen)?;
        store.cluster_id = cluster_id;
        store.save(&leases)?;

        if let Some(owner) = store.reserved()?.get(&listen.port()) {
            tracing::warn!(
                "port {} belongs to the stopped gateway {owner}, whose clients would now reach this cluster. Choose another \
                 --listen port, or remove {} if they are gone",
                listen.port(),
                store.path(*owner).display()
            );
        }
        Ok((store, leases))
    }

    /// Replaces this gateway's file atomically and durably.
    pub(crate) fn save(&self, leases: &Leases) -> io::Result<()> {
        let mut text = format!("upstream {}\n", self.upstream.join(" "));
        text.extend(self.cluster_id.iter().map(|id| format!("cluster {id}\n")));
        for (id, Lease { port, renewed_s, address }) in leases {
            // A broker chooses its host name, which may contain anything.
            let address = address.as_ref().map(Address::to_string).filter(|text| text.parse::<Upstream>().is_ok());
            text += &format!("broker {id} {port} {renewed_s} {}\n", address.as_deref().unwrap_or("-"));
        }

        let path = self.path(self.listen);
        let temporary = path.with_extension("tmp");
        let replace = || {
            let mut file = File::create(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            File::open(&self.dir)?.sync_all()
        };
        replace().map_err(with_path(&path))
    }

    /// The ports that clients of other gateways may connect to, each with that gateway's listen address.
    pub(crate) fn reserved(&self) -> io::Result<BTreeMap<u16, SocketAddr>> {
        let overlaps = |other: &SocketAddr| {
            other.ip() == self.listen.ip() || other.ip().is_unspecified() || self.listen.ip().is_unspecified()
        };
        let mut reserved = BTreeMap::new();
        for entry in fs::read_dir(&self.dir).map_err(with_path(&self.dir))? {
            let name = entry.map_err(with_path(&self.dir))?.file_name();
            let other = name.to_str().and_then(|name| name.strip_suffix(SUFFIX)?.parse().ok()).filter(overlaps);
            // Two gateways cannot listen on one port, so that file is this gateway's, perhaps from before its host
            // changed.
            let Some(other) = other.filter(|other| other.port() != self.listen.port()) else { continue };
            for lease in self.read(other)?.0.values() {
                reserved.extend([(lease.port, other), (other.port(), other)]);
            }
        }
        Ok(reserved)
    }

    fn path(&self, listen: SocketAddr) -> PathBuf {
        self.dir.join(format!("{listen}{SUFFIX}"))
    }

    fn read(&self, listen: SocketAddr) -> io::Result<(Leases, Option<String>)> {
        let path = self.path(listen);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((Leases::new(), None)),
            result => result.map_err(with_path(&path))?,
        };
        let advice = "the file is corrupt; remove it, and restart that gateway's clients";
        let (mut leases, cluster_id) = self
            .parse(&text)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, advice))
            .map_err(with_path(&path))?;
        leases.retain(|_, lease| now_s().saturating_sub(lease.renewed_s) < LEASE_S);
        Ok((leases, cluster_id))
    }

    fn parse(&self, text: &str) -> Option<(Leases, Option<String>)> {
        let mut lines = text.lines();
        let mut upstream = lines.next()?.strip_prefix("upstream ")?.split(' ');
        let is_same_cluster = upstream.any(|address| self.upstream.iter().any(|own| own == address));

        let (mut leases, mut cluster_id) = (Leases::new(), None);
        for line in lines {
            if let Some(id) = line.strip_prefix("cluster ") {
                cluster_id = is_same_cluster.then(|| id.to_owned());
                continue;
            }
            let ["broker", id, port, renewed_s, address] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
            let address = address.parse().ok().filter(|_| is_same_cluster).map(|parsed: Upstream| parsed.address);
            leases.insert(
                id.parse().ok()?,
                Lease { port: port.parse().ok()?, renewed_s: renewed_s.parse().ok()?, address },
            );
        }
        Some((leases, cluster_id))
    }
}

/// Adds the path to an error.
fn with_path(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unexpired_leases_reserve_ports_on_overlapping_addresses() {
        let dir = tempfile::tempdir().unwrap();
        let open = |listen: &str| LeaseStore::open(dir.path(), listen.parse().unwrap(), &[]).unwrap().0;
        let address = Some(Address { host: "not a\nhost".to_owned(), port: 0 });
        let lease = |port, age_s| Lease { port, renewed_s: now_s() - age_s, address: address.clone() };
        open("127.0.0.1:10").save(&[(1, lease(12, 0)), (2, lease(13, LEASE_S))].into()).unwrap();

        let reserved = |listen| open(listen).reserved().unwrap().into_keys().collect::<Vec<_>>();
        assert_eq!(["127.0.0.1:11", "[::]:11"].map(reserved), [[10, 12]; 2]);
        assert!(["127.0.0.2:11", "0.0.0.0:10"].map(reserved).iter().all(Vec::is_empty));
    }
}
