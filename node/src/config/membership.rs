//! `ringlog.ensemble`: the file by which a broker remembers that it has found controllers through `zookeeper.connect`.
//!
//! It is durable before the broker joins, and in every log directory, so neither a crash nor one lost disk makes the
//! broker standalone.
//!
//! ```text
//! node.id=1
//! voters=9001@zk1:2888,9002@zk2:2888,9003@zk3:2888
//! shared.num.partitions=8
//! ```

use crate::{data_dir, identity};
use broker::config::Values;
use cli::client::Address;
use cli::client::text::joined;
use protocol::btree::CollectBTree;
use std::path::PathBuf;
use std::{fs, io};

/// The controllers' listener. ZooKeeper-mode files may already use the name CONTROLLER, for
/// `control.plane.listener.name`.
pub(crate) const LISTENER: &str = "ENSEMBLE";

const FILE: &str = "ringlog.ensemble";
const SHARED: &str = "shared.";

/// Node ids with their controller listeners, by id.
pub(crate) type Voters = Vec<(i32, Address)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(crate) node_id: i32,
    pub(crate) voters: Voters,
    /// The settings that this broker last passed to the controllers, in `ensemble::defaults`.
    pub(crate) shared: Values,
}

impl Membership {
    /// The first valid copy. It is an error if there are copies and none is valid.
    pub(crate) fn read(dirs: &[PathBuf]) -> Result<Option<Membership>, String> {
        let copies: Vec<PathBuf> = dirs.iter().map(|dir| dir.join(FILE)).filter(|path| path.exists()).collect();
        let Some(first) = copies.first() else { return Ok(None) };

        copies.iter().find_map(|path| Self::parse(&fs::read_to_string(path).ok()?)).map(Some).ok_or_else(|| {
            format!(
                "{} is unreadable or corrupt. Copy another broker's, and set this broker's node.id in it",
                first.display()
            )
        })
    }

    fn parse(text: &str) -> Option<Membership> {
        let pairs = || text.lines().filter_map(|line| line.split_once('='));
        let value = |key: &str| pairs().find(|(name, _)| *name == key).map(|(_, value)| value);
        let shared =
            pairs().filter_map(|(name, value)| Some((name.strip_prefix(SHARED)?.to_owned(), value.to_owned())));
        let (node_id, voters) = (value("node.id")?.parse().ok()?, parse_voters(value("voters")?)?);
        Some(Membership { node_id, voters, shared: shared.collect_map() })
    }

    /// Writes the file to the log directories, and fails only if no write succeeds. A failed disk is reported later in
    /// the startup.
    pub(crate) fn write(&self, dirs: &[PathBuf]) -> io::Result<()> {
        let mut text = format!("node.id={}\nvoters={}\n", self.node_id, format_voters(&self.voters));
        text.extend(self.shared.iter().map(|(key, value)| format!("{SHARED}{key}={value}\n")));

        // An empty directory beside used ones may be a disk that is not mounted, which boot must still recognize.
        let is_new = !dirs.iter().any(|dir| data_dir::is_data_folder(dir));
        let write = |dir: &PathBuf| match fs::read(dir.join(FILE)) {
            Ok(old) if old == text.as_bytes() => Ok(()),
            _ => fs::create_dir_all(dir).and_then(|()| identity::replace(&dir.join(FILE), text.as_bytes())),
        };
        dirs.iter()
            .filter(|dir| is_new || data_dir::is_data_folder(dir))
            .map(write)
            .reduce(Result::or)
            .unwrap_or(Ok(()))
    }

    /// The settings that turn a ZooKeeper-mode configuration into that of a KRaft broker, apart from `node.id`.
    pub(crate) fn settings(&self) -> [(&'static str, String); 3] {
        [
            ("process.roles", "broker".to_owned()),
            ("controller.listener.names", LISTENER.to_owned()),
            ("controller.quorum.voters", format_voters(&self.voters)),
        ]
    }
}

/// Formats the voters as in `controller.quorum.voters`.
pub(crate) fn format_voters(voters: &Voters) -> String {
    joined(voters.iter().map(|(id, at)| format!("{id}@{at}")), ",")
}

pub(crate) fn parse_voters(text: &str) -> Option<Voters> {
    let voter = |word| super::cluster::voter(word).map(|(id, at)| (id, Address::new(at.host, at.port)));
    text.split(',').map(voter).collect()
}
