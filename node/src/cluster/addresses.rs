//! Keeps track of the other nodes' IP addresses, on a thread of its own because lookups block.
//!
//! Connections from the brokers' addresses may use the [`Reserve`]. All addresses are stored in `.ringlog/addresses`,
//! so that a node that starts while DNS is down finds its cluster. Each line of that file has a host name and its
//! addresses.

use crate::cluster::dial::Resolver;
use crate::{identity, listen};
use broker::metadata::MetadataImage;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{fs, io, thread};
use transport::{Admission, Reserve};

const FILE: &str = ".ringlog/addresses";
/// How often names are looked up again. A restarted pod keeps its name and gets another address.
const REFRESH: Duration = Duration::from_secs(10);

/// Sorted addresses by host name.
type Known = BTreeMap<String, Vec<IpAddr>>;

/// The host names or IP addresses that appear in the metadata and the settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Hosts {
    /// The hosts of the other brokers' inter-broker listeners.
    brokers: BTreeSet<String>,
    controllers: BTreeSet<String>,
}

/// The handle of the lookup thread. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct NodeAddresses {
    hosts: Hosts,
    changes: Sender<Hosts>,
}

impl NodeAddresses {
    /// Gives `resolver` the addresses that are stored in the log directory `dir`, and starts the thread that keeps that
    /// file and the addresses of `reserve` up to date.
    pub(crate) fn start(
        dir: &Path,
        resolver: &Resolver,
        admission: Arc<Admission>,
        reserve: Reserve,
    ) -> io::Result<NodeAddresses> {
        // The file is only a cache, so a missing or corrupt one is no error.
        let file = dir.join(FILE);
        let known = parse(&fs::read_to_string(&file).unwrap_or_default());
        known.iter().for_each(|(host, addresses)| resolver.remember(host, addresses));

        let (changes, received) = channel();
        let tracker = Tracker { file, known, admission, reserve };
        thread::Builder::new().name("addresses".to_owned()).spawn(move || tracker.run(&received))?;
        Ok(NodeAddresses { hosts: Hosts::default(), changes })
    }

    /// Sends the hosts in `image` to the lookup thread, if they have changed.
    pub(crate) fn follow(&mut self, image: &MetadataImage) {
        let (me, cluster) = (image.settings().node_id, image.settings().cluster());
        let others = image.brokers().into_iter().filter(|id| *id != me);
        let brokers = others.filter_map(|id| image.endpoint(id, &cluster.inter_broker_listener_name)).map(|at| at.host);
        let configured = cluster.voters.values().chain(&cluster.bootstrap_servers).map(|at| at.host.clone());
        let registered = image.members().controllers.values().flat_map(|it| &it.end_points);
        let controllers = configured.chain(registered.map(|at| at.host.to_string()));

        let hosts = Hosts { brokers: brokers.collect(), controllers: controllers.collect() };
        if image.has_peers() && hosts != self.hosts {
            self.hosts = hosts.clone();
            // The thread ends only when this sender is dropped.
            let _ = self.changes.send(hosts);
        }
    }
}

struct Tracker {
    file: PathBuf,
    known: Known,
    admission: Arc<Admission>,
    reserve: Reserve,
}

impl Tracker {
    fn run(mut self, changes: &Receiver<Hosts>) {
        let Ok(mut hosts) = changes.recv() else { return };
        loop {
            // Literal and known addresses must not wait for a slow lookup.
            self.update_reserve(&hosts);
            self.look_up(&hosts);
            self.update_reserve(&hosts);

            let timeout = if names(&hosts).next().is_some() { REFRESH } else { Duration::MAX };
            match changes.recv_timeout(timeout) {
                Ok(next) => hosts = changes.try_iter().last().unwrap_or(next),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn update_reserve(&self, hosts: &Hosts) {
        let of = |host: &String| match host.parse::<IpAddr>() {
            Ok(ip) => vec![ip],
            Err(_) => self.known.get(host).cloned().unwrap_or_default(),
        };
        let addresses = hosts.brokers.iter().flat_map(of).map(|ip| ip.to_canonical()).collect();
        self.admission.set_reserve(Reserve { addresses, ..self.reserve.clone() });
    }

    /// A name that cannot be resolved keeps its addresses. The connections that need it report the failure.
    fn look_up(&mut self, hosts: &Hosts) {
        let mut known = Known::new();
        for name in names(hosts) {
            let found = listen::addresses_of(name).ok().filter(|found| !found.is_empty());
            if let Some(mut addresses) = found.or_else(|| self.known.get(name).cloned()) {
                addresses.sort_unstable();
                addresses.dedup();
                known.insert(name.clone(), addresses);
            }
        }

        if known != self.known {
            if let Err(error) = identity::replace(&self.file, text(&known).as_bytes()) {
                tracing::warn!("cannot write {}: {error}. The next start needs DNS", self.file.display());
            }
            self.known = known;
        }
    }
}

fn names(hosts: &Hosts) -> impl Iterator<Item = &String> {
    hosts.brokers.union(&hosts.controllers).filter(|host| host.parse::<IpAddr>().is_err())
}

fn text(known: &Known) -> String {
    let mut text = String::new();
    for (host, addresses) in known {
        let addresses = Vec::from_iter(addresses.iter().map(IpAddr::to_string));
        text.extend([host.as_str(), " ", addresses.join(" ").as_str(), "\n"]);
    }
    text
}

fn parse(text: &str) -> Known {
    let entry = |line: &str| {
        let (host, addresses) = line.split_once(' ')?;
        let addresses: Option<Vec<IpAddr>> = addresses.split(' ').map(|word| word.parse().ok()).collect();
        Some((host.to_owned(), addresses?))
    };
    text.lines().filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrupt_lines_are_skipped() {
        let stored = "a 10.0.0.1 ::1\nb 10.0.0.2\n";
        assert_eq!(text(&parse(&format!("c\nd 10.0\n\n{stored}"))), stored);
    }
}
