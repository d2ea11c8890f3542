//! A controller's response to the four-letter word `conf`. Brokers request it on the client port, and peers on the
//! election port.
//!
//! ```text
//! serverId=1
//! ringlog.voters=9001@0.0.0.0:2888,9002@zk2:2888,9003@zk3:2888
//! ringlog.empty=false
//! ```

use super::is_wildcard;
use crate::config::membership::{Voters, format_voters, parse_voters};
use cli::client::Address;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Announcement {
    pub(super) myid: i32,
    pub(super) voters: Voters,
    /// The controller has not been formatted yet. This is only ever true in a response on the election port.
    pub(super) is_empty: bool,
}

/// The result of querying an address.
#[derive(Debug)]
pub(super) enum Probe {
    Controller(Announcement),
    /// Another program, such as a real ZooKeeper.
    Foreign,
    Silent,
}

impl Announcement {
    /// Queries one server; blocks.
    pub(super) fn request(server: &Address) -> Probe {
        match cli::zookeeper::four_letter_word(server, b"conf") {
            // A proxy without a backend accepts, and then closes.
            Ok(text) if !text.is_empty() => Self::parse(&text, &server.host).map_or(Probe::Foreign, Probe::Controller),
            _ => Probe::Silent,
        }
    }

    /// `host` is where the sender was reached, which replaces its wildcard address.
    fn parse(text: &str, host: &str) -> Option<Announcement> {
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let mut voters = parse_voters(value("ringlog.voters")?)?;
        voters.iter_mut().filter(|(_, at)| is_wildcard(&at.host)).for_each(|(_, at)| host.clone_into(&mut at.host));
        let (myid, is_empty) = (value("serverId")?.parse().ok()?, value("ringlog.empty")?.parse().ok()?);
        Some(Announcement { myid, voters, is_empty })
    }
}

impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Announcement { myid, voters, is_empty } = self;
        writeln!(f, "serverId={myid}\nringlog.voters={}\nringlog.empty={is_empty}", format_voters(voters))
    }
}
