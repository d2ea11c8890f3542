//! One shard's view of the bucket's health, from the results of its requests.
//!
//! An outage ends with a successful request, but a read does not end one that a write caused: with read-only
//! credentials, successful reads and failed writes alternate. An outage also ends once nothing has failed for a while,
//! since the request that failed may never be repeated.

use tiering::journal::JournalRequest;
use tiering::request::{Failure, Operation, Request};
use tiering::task::Task;

/// An outage expires after this time without a failure. It exceeds a read's timeout plus the longest backoff.
const OUTAGE_EXPIRY_MS: u64 = 120_000;

/// A run of failed requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketFailure {
    /// When the first one failed, in monotonic milliseconds.
    pub since_ms: u64,
    /// Why the last one failed.
    pub cause: String,
}

/// The kind of access to the bucket that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

impl Access {
    /// A renewal is too small to show that uploads work, so it counts as a read.
    pub(super) fn of_task(task: &Task) -> Access {
        if matches!(task, Task::RestorePoint { .. }) { Access::Write } else { Access::Read }
    }

    pub(super) fn of(request: &Request) -> Access {
        match request {
            Request::Partition(_, Operation::Append { .. } | Operation::Rewrite { .. } | Operation::Trim { .. })
            | Request::Journal(JournalRequest::Write(..))
            | Request::Probe { .. }
            | Request::RestorePoint { .. }
            | Request::DeleteTopic { .. } => Access::Write,
            Request::Partition(..) | Request::Journal(_) => Access::Read,
        }
    }
}

/// Which successful requests end an outage, in order of increasing strictness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum EndedBy {
    AnySuccess,
    Write,
    /// Requests for other objects say nothing about a corrupt one.
    Nothing,
}

#[derive(Debug)]
struct Outage {
    failure: BucketFailure,
    last_failed_ms: u64,
    ended_by: EndedBy,
}

/// Call [`BucketHealth::handle_sent`] for each request, and [`BucketHealth::handle_result`] for its result.
#[derive(Debug, Default)]
pub(super) struct BucketHealth {
    outage: Option<Outage>,
    /// A large upload can take longer than [`OUTAGE_EXPIRY_MS`] to time out, so an outage does not expire during one.
    writes_in_flight: usize,
}

impl BucketHealth {
    pub(super) fn failure(&self, now_ms: u64) -> Option<&BucketFailure> {
        self.outage.as_ref().filter(|_| !self.has_expired(now_ms)).map(|outage| &outage.failure)
    }

    pub(super) fn handle_sent(&mut self, access: Access, now_ms: u64) {
        self.expire(now_ms);
        self.writes_in_flight += usize::from(access == Access::Write);
    }

    /// `failure` is `None` for a success.
    pub(super) fn handle_result(&mut self, access: Access, failure: Option<&Failure>, now_ms: u64) {
        let level = match access {
            Access::Read => EndedBy::AnySuccess,
            Access::Write => EndedBy::Write,
        };
        match failure {
            Some(failure @ (Failure::Unavailable(_) | Failure::Refused(_))) => {
                self.extend(failure.to_string(), level, now_ms);
            }
            Some(failure @ Failure::Corrupt(_)) => self.extend(failure.to_string(), EndedBy::Nothing, now_ms),
            // The bucket has responded as it should.
            None | Some(Failure::Fenced | Failure::Conflict | Failure::NotCovered(_)) => {
                self.outage.take_if(|outage| outage.ended_by <= level);
            }
        }
        self.writes_in_flight -= usize::from(access == Access::Write);
    }

    /// The bucket responds, but lacks a manifest that a replica has seen. That stops the partition's uploads.
    pub(super) fn handle_missing_manifest(&mut self, topic: &str, index: i32, now_ms: u64) {
        let cause = format!("the manifest of {topic}-{index} is missing: check remote.log.storage.url");
        self.extend(cause, EndedBy::Write, now_ms);
    }

    fn extend(&mut self, cause: String, ended_by: EndedBy, now_ms: u64) {
        self.expire(now_ms);
        let earlier = self.outage.take();
        let since_ms = earlier.as_ref().map_or(now_ms, |outage| outage.failure.since_ms);
        let ended_by = earlier.map_or(ended_by, |outage| outage.ended_by.max(ended_by));
        self.outage = Some(Outage { failure: BucketFailure { since_ms, cause }, last_failed_ms: now_ms, ended_by });
    }

    fn expire(&mut self, now_ms: u64) {
        if self.has_expired(now_ms) {
            self.outage = None;
        }
    }

    fn has_expired(&self, now_ms: u64) -> bool {
        self.outage.as_ref().is_some_and(|outage| {
            let awaits_write = self.writes_in_flight > 0 && outage.ended_by != EndedBy::Nothing;
            now_ms >= outage.last_failed_ms + OUTAGE_EXPIRY_MS && !awaits_write
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Access::{Read, Write};
    use super::*;

    #[test]
    fn only_a_success_that_disproves_an_outage_ends_it() {
        let (refused, corrupt) = (Failure::Refused("403".into()), Failure::Corrupt("checksum".into()));
        let (refused, corrupt, fenced) = (Some(&refused), Some(&corrupt), Some(&Failure::Fenced));
        // A result arrives every millisecond. The expected value is the start of the outage.
        for (results, expected) in [
            (vec![(Read, None), (Write, fenced)], None),
            (vec![(Read, None), (Read, refused), (Write, refused)], Some(1)),
            (vec![(Read, refused), (Read, None)], None),
            (vec![(Read, refused), (Write, None)], None),
            (vec![(Write, refused), (Read, refused), (Read, None), (Write, refused)], Some(0)),
            (vec![(Write, refused), (Read, None), (Write, None)], None),
            (vec![(Read, corrupt), (Read, None), (Write, None)], Some(0)),
        ] {
            let mut health = BucketHealth::default();
            for (now_ms, &(access, failure)) in (0..).zip(&results) {
                health.handle_sent(access, now_ms);
                health.handle_result(access, failure, now_ms);
            }
            assert_eq!(health.failure(9).map(|failure| failure.since_ms), expected, "{results:?}");
            assert_eq!(health.failure(9 + OUTAGE_EXPIRY_MS), None, "{results:?}");
        }
    }

    #[test]
    fn an_outage_outlasts_a_slow_write_but_no_later_write_revives_it() {
        let timeout = Failure::Unavailable("timeout".into());
        for (retried_ms, expected) in [(1, Some(0)), (OUTAGE_EXPIRY_MS, None)] {
            let mut health = BucketHealth::default();
            health.handle_sent(Write, 0);
            health.handle_result(Write, Some(&timeout), 0);
            health.handle_sent(Write, retried_ms);
            assert_eq!(health.failure(3 * OUTAGE_EXPIRY_MS).map(|failure| failure.since_ms), expected);
        }
    }
}
