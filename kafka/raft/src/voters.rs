//! Voter sets and the voters' endpoints. `log` tracks which voter set is in effect at which offset.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use protocol::Uuid;

use crate::limits::{ENDPOINTS_MAX, NAME_BYTES_MAX, VOTERS_MAX};

/// The supported range of `kraft.version`. Version 0 has static voters, and version 1 keeps the voters in the log.
pub const KRAFT_VERSIONS: RangeInclusive<i16> = 0..=1;

/// Identifies a replica: a node together with its disk. A node that has lost its disk is a different replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// `node.id`.
    pub id: i32,
    /// `directory.id`; zero where it is not known.
    pub directory_id: Uuid,
}

impl ReplicaKey {
    /// Whether this key refers to `replica`. A key without a directory id matches every disk of its node.
    pub(crate) fn matches(self, replica: ReplicaKey) -> bool {
        self.id == replica.id && (self.directory_id.is_zero() || self.directory_id == replica.directory_id)
    }

    pub(crate) fn is_complete(self) -> bool {
        self.id >= 0 && !self.directory_id.is_zero()
    }
}

/// Where a peer listens.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// A host name or an IP address.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Address {
    /// Validates an address that a peer has sent. Returns `None` if the host or the port is invalid.
    pub fn checked(host: &str, port: u16) -> Option<Self> {
        (is_name(host) && port != 0).then(|| Address { host: host.to_owned(), port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Address { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// A node's addresses, by listener name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoints(BTreeMap<String, Address>);

impl Endpoints {
    /// Takes the name, host and port of each listener. Names are stored in upper case, as in Kafka.
    pub fn new<'a>(listeners: impl IntoIterator<Item = (&'a str, &'a str, u16)>) -> Result<Self, VotersError> {
        let mut endpoints = Endpoints::default();
        for (index, (name, host, port)) in listeners.into_iter().enumerate() {
            let address = Address::checked(host, port).filter(|_| is_name(name) && index < ENDPOINTS_MAX);
            endpoints.insert(name, address.ok_or(VotersError::Endpoints)?);
        }
        Ok(endpoints)
    }

    /// The address of the listener with this name.
    pub fn address(&self, listener: &str) -> Option<&Address> {
        self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(listener)).map(|(_, address)| address)
    }

    /// Whether there is no listener.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn insert(&mut self, listener: &str, address: Address) {
        self.0.insert(listener.to_ascii_uppercase(), address);
    }

    /// Converts to a message's list. `entry` builds an element, because each message has its own type for it.
    pub(crate) fn listed<T>(&self, entry: fn(protocol::Str<'static>, protocol::Str<'static>, u16) -> T) -> Vec<T> {
        self.0.iter().map(|(name, at)| entry(name.clone().into(), at.host.clone().into(), at.port)).collect()
    }
}

/// One entry of a voter set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The voter's node id and directory id.
    pub key: ReplicaKey,
    /// The voter's listeners.
    pub endpoints: Endpoints,
    /// The range of `kraft.version` that the voter supports.
    pub kraft_versions: RangeInclusive<i16>,
}

/// A set of voters with distinct node ids. The default is empty, as for an observer that knows no voters yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet(Vec<Voter>);

/// Why a voter set or its endpoints are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VotersError {
    /// There are no voters, or too many.
    #[error("{0} voters, expected 1 to {VOTERS_MAX}")]
    Count(usize),
    /// A node id is negative or duplicated.
    #[error("voter id {0} is negative or listed twice")]
    Id(i32),
    /// There are too many listeners, or one has an invalid name, host or port.
    #[error(
        "expected at most {ENDPOINTS_MAX} listeners, each with a port, and a name and host of 1 to {NAME_BYTES_MAX} bytes"
    )]
    Endpoints,
}

impl VoterSet {
    /// Checks the voters and orders them by id.
    pub fn new(mut voters: Vec<Voter>) -> Result<Self, VotersError> {
        if !(1..=VOTERS_MAX).contains(&voters.len()) {
            return Err(VotersError::Count(voters.len()));
        }
        voters.sort_by_key(|voter| voter.key.id);
        let mut previous = -1;
        for id in voters.iter().map(|voter| voter.key.id) {
            if id <= previous {
                return Err(VotersError::Id(id));
            }
            previous = id;
        }
        Ok(VoterSet(voters))
    }

    /// The voters in order of their ids.
    pub fn iter(&self) -> std::slice::Iter<'_, Voter> {
        self.0.iter()
    }

    /// Whether this node id with this directory id is a voter.
    pub fn contains(&self, replica: ReplicaKey) -> bool {
        self.find(replica).is_some()
    }

    /// The entry of a node, whatever its directory id.
    pub fn by_id(&self, id: i32) -> Option<&Voter> {
        self.iter().find(|voter| voter.key.id == id)
    }

    pub(crate) fn find(&self, replica: ReplicaKey) -> Option<&Voter> {
        self.iter().find(|voter| voter.key.matches(replica))
    }

    pub(crate) fn keys_without(&self, id: i32) -> Vec<ReplicaKey> {
        self.iter().map(|voter| voter.key).filter(|key| key.id != id).collect()
    }

    pub(crate) fn has_majority(&self, counts: impl Fn(ReplicaKey) -> bool) -> bool {
        self.iter().filter(|voter| counts(voter.key)).count() > self.0.len() / 2
    }

    /// This set with `voter` added, replacing any entry with the same node id.
    pub(crate) fn with(&self, voter: Voter) -> Result<Self, VotersError> {
        let id = voter.key.id;
        Self::new(self.iter().filter(|other| other.key.id != id).cloned().chain([voter]).collect())
    }

    pub(crate) fn without(&self, id: i32) -> Result<Self, VotersError> {
        Self::new(self.iter().filter(|voter| voter.key.id != id).cloned().collect())
    }
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
}
