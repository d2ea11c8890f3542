//! What startup does with a damaged metadata log: it sets the directory aside, and the node fetches the log from the quorum again.
//!
//! The node keeps its directory id and its partitions. The election state is restored from its copy, and the node votes
//! as if its log still reached the acknowledged end ([`raft::Recovery::with_log_end_before_loss`]).
//!
//! | A crash after | The next start finds |
//! |---|---|
//! | the rename | a missing log, which is damage again, with nothing to set aside |
//! | `is_refetching` is stored | a valid prefix of the log, and continues |

use super::acknowledged::Acknowledged;
use super::inspect::{Inspected, StateFile};
use crate::metadata_log::FOLDER;
use broker::cluster::FoundMetadata;
use broker::settings::ClusterSettings;
use engine::io::Op;
use engine::log;
use engine::shard::Io;
use raft::OffsetAndEpoch;
use std::io;
use std::path::{Path, PathBuf};

impl Inspected {
    /// Fails if the log is damaged and this node cannot fetch it again.
    pub fn check_startable(&self, cluster: &ClusterSettings) -> io::Result<()> {
        match self.refusal() {
            Some(refusal)
                if cluster.controller.is_some() || !cluster.has_quorum_address() || self.private_from.is_some() =>
            {
                Err(io::Error::other(refusal))
            }
            _ if self.damage.is_none() && self.is_half_recovered() => {
                Err(io::Error::other("`ringlog cluster recover` was interrupted on this node. Run it again"))
            }
            _ => Ok(()),
        }
    }

    /// Damage after which a controller could not fetch this log again, and what the operator can do.
    pub fn refusal(&self) -> Option<String> {
        let mut damage = self.damage.clone()?;
        if let Some((path, Some(error))) = self.unusable_snapshots.iter().find(|(_, error)| error.is_some()) {
            damage = format!("the snapshot {} cannot be used ({error}); {damage}", path.display());
        }
        Some(match self.acknowledged {
            None if self.private_from.is_some() => format!(
                "{damage}. It has the topics and their settings: restore its files, or the whole log directory. Without a backup, \
                 `ringlog rebuild-metadata` keeps the records"
            ),
            None => format!(
                "{damage}, and this controller has no record of what it acknowledged, so it must not vote. Nothing was changed. If \
                 the other replicas are in sync, start it with an empty log directory. Restore a single node from a backup"
            ),
            Some(acknowledged) if acknowledged.membership.is_only_voter => format!(
                "{damage}, and this node is the only voter, so there is no quorum to fetch it from. Nothing was changed. Restore the \
                 files of this directory; a broker that was up to date has a copy of them. On a single node without a backup, \
                 `ringlog rebuild-metadata` keeps the records"
            ),
            Some(_) => return None,
        })
    }

    /// Replaces a damaged log by an empty one that is to be fetched again. An undamaged log is returned as it is.
    pub(super) async fn without_damage(self, io: &Io) -> io::Result<Inspected> {
        let Some(damage) = self.damage.clone() else { return Ok(self) };
        marks::reached!("quorum: a damaged metadata log was fetched again");
        let dir = self.data.join(FOLDER);
        let (emptied, aside) = self.emptied(io).await?;
        let kept = aside.map(|aside| format!(". The old files are in {}", aside.display()));
        tracing::warn!(
            "{}: {damage}. This node fetches it from the quorum again, and keeps its partitions{}",
            dir.display(),
            kept.unwrap_or_default()
        );
        Ok(emptied)
    }

    /// Sets the log aside. Returns the empty log that takes its place, and the old one's new name.
    pub(super) async fn emptied(self, io: &Io) -> io::Result<(Inspected, Option<PathBuf>)> {
        assert!(self.private_from.is_none(), "no other node has a copy of a private log");
        let aside = set_aside(io, &self.data.join(FOLDER)).await?;

        // Only a node that does not vote gets here without the record.
        let unrecorded =
            Acknowledged { end: OffsetAndEpoch { epoch: 0, offset: self.flushed }, ..Acknowledged::default() };
        let emptied = Inspected {
            dir: self.data.join(FOLDER),
            data: self.data,
            found: FoundMetadata { state: self.found.state, ..FoundMetadata::default() },
            acknowledged: Some(Acknowledged { is_refetching: true, ..self.acknowledged.unwrap_or(unrecorded) }),
            state_file: StateFile::Missing,
            ..Inspected::default()
        };
        Ok((emptied, aside))
    }
}

/// Gives `path` a name that ends in `-stray`, and returns that; `None` if it does not exist. The caller flushes the parent directory.
pub(super) async fn set_aside(io: &Io, path: &Path) -> io::Result<Option<PathBuf>> {
    let aside = log::stray_dir(path, &crate::kafka_folder::random_id(io).to_be_bytes());
    match io.call(Op::Rename { from: path.to_owned(), to: aside.clone() }).await.result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        renamed => renamed.map(|_| Some(aside)),
    }
}
