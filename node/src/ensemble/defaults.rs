//! Passes a broker's chroot path and controller settings to the active controller, before the broker serves.
//! [`broker::metadata::ensemble`] says why, and reads them.
//!
//! Only what has changed in this broker's file is sent, so a restart overrides neither another broker's edit nor a
//! dynamic setting.
//!
//! - The controllers take `num.partitions`, `default.replication.factor`, `min.insync.replicas`,
//!   `unclean.leader.election.enable`, `delete.topic.enable`, `auto.leader.rebalance.enable` and
//!   `leader.imbalance.check.interval.seconds` from the brokers' files. A value that you have set dynamically stays.
//! - The first broker's chroot path applies to the view. An ensemble holds one cluster, so a broker with another path
//!   is refused.

use broker::config::Values;
use broker::metadata::ensemble::{CHROOT_PREFIX, KEYS, PREFIX};
use cli::client::admin::configs::resource::{Change, Entry, Kind, Resource};
use cli::client::{Client, Error};
use protocol::btree::CollectBTree;

/// Dynamic settings that the controller reads, with Kafka's defaults.
const DYNAMIC: [(&str, &str); 2] = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "false")];
const CHROOT: &str = "chroot";

pub(super) enum ShareError {
    /// The cluster already has this chroot path, which differs from the broker's.
    Chroot(String),
    /// A request has failed, and can be retried.
    Request(String),
}

impl From<Error> for ShareError {
    fn from(error: Error) -> Self {
        ShareError::Request(error.to_string())
    }
}

/// The part of a broker's settings that the controllers need.
pub(super) fn of(statics: &Values, chroot: &str) -> Values {
    let keys = KEYS.into_iter().chain(DYNAMIC.map(|(key, _)| key));
    let values = keys.filter_map(|key| Some((key.to_owned(), statics.get(key)?.to_ascii_lowercase())));
    values.chain([(CHROOT.to_owned(), if chroot.is_empty() { "/" } else { chroot }.to_owned())]).collect_map()
}

/// Applies the difference between two results of [`of`]. It is idempotent.
pub(super) fn share(controller: &mut Client, old: &Values, new: &Values) -> Result<(), ShareError> {
    let defaults = Resource::new(Kind::Brokers, "");
    let claim = format!("{CHROOT_PREFIX}{}", new[CHROOT]);
    let other_chroot = |entries: &[Entry]| {
        let mut others = entries.iter().filter(|entry| entry.name != claim);
        others.find_map(|entry| Some(ShareError::Chroot(entry.name.strip_prefix(CHROOT_PREFIX)?.to_owned())))
    };

    // The second read catches a broker that claims another path at the same time.
    other_chroot(&defaults.read(controller, false)?).map_or(Ok(()), Err)?;
    defaults.change(controller, &[Change::Set(claim.clone(), "true".to_owned())], false)?;
    let stored = defaults.read(controller, false)?;
    if let Some(conflict) = other_chroot(&stored) {
        defaults.change(controller, &[Change::Delete(claim)], false)?;
        return Err(conflict);
    }

    let mut changes = Vec::new();
    for key in KEYS.into_iter().filter(|key| old.get(*key) != new.get(*key)) {
        let name = format!("{PREFIX}{key}");
        changes.push(new.get(key).map_or(Change::Delete(name.clone()), |value| Change::Set(name, value.clone())));
    }
    for (key, default) in DYNAMIC {
        let [old, new] = [old, new].map(|values| values.get(key).map_or(default, String::as_str));
        let current = stored.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref()).unwrap_or(default);
        if new != old && current == old {
            changes.push(Change::Set(key.to_owned(), new.to_owned()));
        } else if new != old && current != new {
            tracing::warn!(
                "{key}={new} has no effect, because the cluster-wide value is {current}. Change that with `ringlog \
                 configs set broker default {key}={new}`"
            );
        }
    }
    if changes.is_empty() { Ok(()) } else { Ok(defaults.change(controller, &changes, false)?) }
}
