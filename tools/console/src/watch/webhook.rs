//! Posting changes of verdicts. A change that could not be posted stays a change, and is tried again with what is true then.

use super::round::OFFSETS_TOPIC;
use super::{Group, View};
use client::lag::history::partition_of;
use client::lag::rules::Status;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// After a failure nothing is posted for so long, in milliseconds.
const RETRY_MS: i64 = 5_000;
/// Of a group's name, so many characters stand in the text.
const NAME_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Webhook {
    url: String,
    cluster: String,
    /// What the receiver knows; a group that is not in here is OK.
    told: BTreeMap<String, Status>,
    /// What a thread has posted so far, so that a slow receiver holds up no round.
    posting: Option<Receiver<(String, Result<Status, String>)>>,
    /// The group whose post has failed last. The others come before it, for the receiver may refuse that one alone.
    refused: String,
    retry_at_ms: i64,
}

impl Webhook {
    pub(super) fn new(url: String, cluster: &str) -> Webhook {
        Webhook { url, cluster: cluster.to_owned(), ..Webhook::default() }
    }

    /// In its own cluster, `node` speaks for the groups that it coordinates: so one node does for each.
    pub(super) fn tell(&mut self, view: &View, node: Option<i32>) {
        while let Some(posting) = &self.posting {
            match posting.try_recv() {
                Ok((group, Ok(Status::Ok))) => drop(self.told.remove(&group)),
                Ok((group, Ok(status))) => drop(self.told.insert(group, status)),
                Ok((group, Err(why))) => {
                    self.refused = group;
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
        let is_ours = |group: &str| {
            let leader = || partitions.get(partition_of(group, partitions.len().max(1) as i32) as usize)?.leader;
            node.is_none() || view.cluster.brokers.len() == 1 || leader() == node
        };
        let gone = self.told.keys().filter(|name| !view.groups.contains_key(*name)).map(|name| (name, None));
        let mut changes = Vec::new();
        for (name, group) in view.groups.iter().map(|(name, group)| (name, Some(group))).chain(gone) {
            let (status, previous) = (group.map_or(Status::Ok, status), self.told.get(name).copied());
            // Who has raised an alarm also ends it.
            if status != previous.unwrap_or(Status::Ok) && (is_ours(name) || previous.is_some()) {
                let reason = group.map_or("the group is gone".to_owned(), Group::reason);
                let text = format!(
                    "group {} of cluster {} is {status}: {reason}",
                    &name[..name.floor_char_boundary(NAME_MAX)],
                    self.cluster
                );
                // Chat services take these for markup.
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
        client::sort::by_key(&mut changes, |(group, ..)| *group <= self.refused);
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

/// A lag that has grown over two or three commits is no news.
fn status(group: &Group) -> Status {
    let judged = group.rows.iter().filter(|row| row.verdict.status != Status::Warn || row.is_complete());
    judged.map(|row| row.verdict.status).max().unwrap_or(Status::Ok).min(Status::Err)
}
