//! The cluster's [history](tiering::history) in its bucket. It is stored beside the [backup's state](super::backup), and
//! only the [steps](crate::controller::bucket_steps) change it.

use super::MetadataImage;
use super::features::{HISTORY_SINCE, RINGLOG_VERSION};
use crate::config::remote::EVER_TIERED;
use tiering::history::Token;

/// The last token that is known to be in the bucket.
pub(crate) const WRITTEN: &str = "history.written";
/// The token to write. It is present once the history has begun.
pub(crate) const NEXT: &str = "history.next";
/// Present while the bucket has another history's token.
pub(crate) const FOREIGN: &str = "history.foreign";
/// Present if the cluster had objects in the bucket before it had a history. Any token there is then its original's.
pub(crate) const UPGRADED: &str = "history.upgraded";
/// Present if the metadata was rebuilt from some that had a history. It then begins at that level.
pub(crate) const REBUILT: &str = "history.rebuilt";
/// The directory of a new history that is being prepared.
pub(crate) const SUCCESSOR: &str = "history.successor";
/// The history's directory, unless that is the cluster id.
pub(crate) const DIRECTORY: &str = "history.directory";

impl MetadataImage {
    /// Whether the cluster identifies its history, and keeps earlier restore points.
    pub(crate) fn has_histories(&self) -> bool {
        self.features().get(RINGLOG_VERSION).is_some_and(|level| *level >= HISTORY_SINCE)
    }

    /// The first part of this cluster's keys in the bucket.
    pub(crate) fn bucket_directory(&self) -> Option<&str> {
        self.backup_value(DIRECTORY).or(self.cluster_id())
    }

    pub(crate) fn written_token(&self) -> Option<Token> {
        self.backup_number(WRITTEN)
    }

    pub(crate) fn next_token(&self) -> Option<Token> {
        self.backup_number(NEXT).filter(|_| self.has_histories())
    }

    /// Whether a history must begin. A cluster that has nothing for its bucket leaves it alone.
    pub(crate) fn lacks_history(&self) -> bool {
        self.has_histories()
            && self.next_token().is_none()
            && (self.has_backup_objects()
                || self.remote_deletions().next().is_some()
                || self.topics().any(|topic| topic.overrides.contains_key(EVER_TIERED)))
    }

    /// See [`Renewal::may_adopt`](tiering::history::Renewal::may_adopt). A cluster that has met another history must not
    /// take over as soon as that pauses.
    pub(crate) fn may_adopt_history(&self) -> bool {
        let is_upgraded = self.backup_value(UPGRADED).is_some() && self.backup_value(REBUILT).is_none();
        self.backup_value(FOREIGN).is_none() && (self.written_token().is_some() || !is_upgraded)
    }

    /// Whether a token that was drawn after the broker registered has been written.
    pub(crate) fn is_broker_confirmed(&self, id: i32) -> bool {
        self.written_token().is_some_and(|written| written.offset > self.broker_epoch(id))
    }

    /// Whether no running broker has shown yet that the cluster is no copy.
    pub(crate) fn is_history_unconfirmed(&self) -> bool {
        let active = || self.brokers().into_iter().filter(|id| self.is_active(*id));
        self.written_token().is_some()
            && self.history_problem().is_none()
            && active().map(|id| self.is_broker_confirmed(id)).max() == Some(false)
    }

    /// Why the cluster must neither change its bucket nor rely on it.
    pub(crate) fn history_problem(&self) -> Option<String> {
        let command = "`ringlog restore server.properties --new-history`";
        if self.backup_value(SUCCESSOR).is_some() {
            return Some(format!("the move to a new history in the bucket has not ended; run {command} again"));
        }
        self.backup_value(FOREIGN)?;
        Some(format!(
            "another cluster has written {}/ in the bucket since this one's disks were copied or rolled back, so this one \
             changes nothing there. If it is a stray copy, stop it. To keep it, run {command}",
            self.bucket_directory().unwrap_or_default()
        ))
    }
}
