//! The state of a restore from a backup. It is a cluster-wide broker config, which only the steps of `ringlog restore` change.
//!
//! ```text
//! SOURCE-CLUSTER-ID GENERATION copying | cutting:FINGERPRINT | done
//! ```

use super::MetadataImage;
use super::record::{self, Record};
use crate::config::resource::ResourceType;

pub(crate) const KEY: &str = protocol::internal::state::RESTORE;

/// The client id with which `ringlog restore` commits offsets, while all other clients have to wait.
pub(crate) const CLIENT_ID: &str = "ringlog-restore";

/// The config's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Restore<'a> {
    /// The id of the cluster whose backup it is.
    pub(crate) source: &'a str,
    /// The region generation that the restore has given this cluster.
    pub(crate) generation: i32,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Each log is a prefix of the backup's, so the restore can continue with a backup that has grown.
    Copying,
    /// Logs may end in the revocations of a cut, which are right only for the backup with this fingerprint.
    Cutting(u64),
    Done,
}

impl<'a> Restore<'a> {
    pub(crate) fn record(&self) -> Record {
        record::config(ResourceType::Broker, "", KEY, Some(&self.text()))
    }

    fn text(&self) -> String {
        let stage = match self.stage {
            Stage::Copying => "copying".to_owned(),
            Stage::Cutting(fingerprint) => format!("cutting:{fingerprint}"),
            Stage::Done => "done".to_owned(),
        };
        format!("{} {} {stage}", self.source, self.generation)
    }

    fn parse(text: &'a str) -> Option<Self> {
        let mut words = text.rsplitn(3, ' ');
        let stage = match words.next()? {
            "copying" => Stage::Copying,
            "done" => Stage::Done,
            other => Stage::Cutting(other.strip_prefix("cutting:")?.parse().ok()?),
        };
        Some(Restore { stage, generation: words.next()?.parse().ok()?, source: words.next()? })
    }
}

impl MetadataImage {
    /// The restore that is under way, or that this cluster began with.
    pub(crate) fn restore(&self) -> Option<Restore<'_>> {
        Restore::parse(self.layers().cluster.get(KEY)?)
    }

    /// Whether the logs and the group offsets are incomplete, so that no client may use them.
    pub(crate) fn is_restoring(&self) -> bool {
        self.restore().is_some_and(|restore| restore.stage != Stage::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_round_trips() {
        for stage in [Stage::Copying, Stage::Cutting(u64::MAX), Stage::Done] {
            let restore = Restore { source: "any id", generation: 2, stage };
            assert_eq!(Restore::parse(&restore.text()), Some(restore));
        }
        assert_eq!(Restore::parse("1 done"), None);
    }
}
