//! Posts changes of a group's status to a webhook. A change that could not be posted is retried, with the status at
//! that later time.
//!
//! WARN is sent once the window is full. A failed POST is retried after 5 to 20 s with the current status. Groups that
//! are not OK are reported again after a restart or coordinator change.

use super::round::OFFSETS_TOPIC;
use super::{Group, View};
use client::lag::history::partition_of;
use client::lag::rules::Status;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// The backoff after a failure, in milliseconds.
const RETRY_MS: i64 = 5_000;
/// The most bytes of a group's name in the message text.
const NAME_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Webhook {
    url: String,
    cluster: String,
    /// The last status that was posted for each group. A group that is absent is OK.
    posted_statuses: BTreeMap<String, Status>,
    /// The results of the thread that is posting. It is a separate thread, so that a slow receiver delays no round.
    posting: Option<Receiver<(String, Result<Status, String>)>>,
    /// The group whose post failed last. The next attempt starts after it, because the receiver may reject only that
    /// one.
    last_failed: String,
    retry_at_ms: i64,
}

impl Webhook {
    pub(super) fn new(url: String, cluster: &str) -> Webhook {
        Webhook { url, cluster: cluster.to_owned(), ..Webhook::default() }
    }

    /// Posts the changes in `view`. In its own cluster, `node` reports only the groups that it coordinates, so that
    /// exactly one node reports each.
    pub(super) fn notify(&mut self, view: &View, node: Option<i32>) {
        while let Some(posting) = &self.posting {
            match posting.try_recv() {
                Ok((group, Ok(Status::Ok))) => drop(self.posted_statuses.remove(&group)),
                Ok((group, Ok(status))) => drop(self.posted_statuses.insert(group, status)),
                Ok((group, Err(why))) => {
                    self.last_failed = group;
                    if view.seen_ms > self.retry_at_ms + 12 * RETRY_MS {
                        tracing::warn!("burrow.webhook.url failed; will retry: {}", why.replace(&self.url, "it"));
                    }
                    self.retry_at_ms = view.seen_ms + RETRY_MS;
                }
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Disconnected) => self.posting = None,
            }
        }
        let partitions = view.cluster.topic(OFFSETS_TOPIC).map_or(&[][..], |it| &it.partitions);
        let is_coordinated_here = |group: &str| {
            let leader = || partitions.get(partition_of(group, partitions.len().max(1) as i32) as usize)?.leader;
            node.is_none() || view.cluster.brokers.len() == 1 || leader() == node
        };
        let gone = self.posted_statuses.keys().filter(|name| !view.groups.contains_key(*name)).map(|name| (name, None));
        let mut changes = Vec::new();
        for (name, group) in view.groups.iter().map(|(name, group)| (name, Some(group))).chain(gone) {
            let (status, previous) = (group.map_or(Status::Ok, status), self.posted_statuses.get(name).copied());
            // The node that raised an alert also resolves it, even if the coordinator has moved.
            if status != previous.unwrap_or(Status::Ok) && (is_coordinated_here(name) || previous.is_some()) {
                let reason = group.map_or("the group is gone".to_owned(), Group::reason);
                let text = format!(
                    "group {} of cluster {} is {status}: {reason}",
                    &name[..name.floor_char_boundary(NAME_MAX)],
                    self.cluster
                );
                // Chat services would interpret these characters as markup.
                let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                let document = json!({
                    "cluster": self.cluster, "group": name, "status": status.to_string(), "previous": previous.unwrap_or(Status::Ok).to_string(),
                    "totallag": group.map_or(0, Group::lag), "reason": reason, "timestamp": view.seen_ms,
                    "text": text,
                });
                changes.push((name.clone(), status, document.to_string()));
            }
        }
        if changes.is_empty() || view.seen_ms < self.retry_at_ms {
            return;
        }
        client::sort::by_key(&mut changes, |(group, ..)| *group <= self.last_failed);
        let ((done, posting), url) = (channel(), self.url.clone());
        let post = move || {
            for (group, status, document) in changes {
                let posted = security::post_json(&url, &document).map(|()| status);
                if (posted.is_err(), done.send((group, posted)).is_err()) != (false, false) {
                    return;
                }
            }
        };
        self.posting = std::thread::Builder::new().spawn(post).ok().map(|_| posting);
    }
}

/// The status to report. A partition's WARN is ignored until its window is full, because lag that grew over two or
/// three commits is no trend.
fn status(group: &Group) -> Status {
    let judged = group.rows.iter().filter(|row| row.verdict.status != Status::Warn || row.is_complete());
    judged.map(|row| row.verdict.status).max().unwrap_or(Status::Ok).min(Status::Err)
}
