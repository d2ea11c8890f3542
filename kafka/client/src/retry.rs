//! Retries transient errors, such as a leader election or a loading coordinator, for a bounded time.

use super::{Client, Cluster, Error, Topics, Unreachable};
use crate::progress::Progress;
use protocol::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The first retry backoff. It doubles with each attempt, up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(20);
/// The longest retry backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// How long metadata may still list a dead broker: Kafka's `broker.session.timeout.ms`, plus a heartbeat interval.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(12);
/// How long an operation is retried even if interrupted, so that a clean shutdown survives a stale connection.
const INTERRUPT_GRACE: Duration = Duration::from_secs(1);

impl Client {
    /// Once `interrupt` is set, an operation that has been retried for a second fails with its last error.
    pub fn stop_retrying_on(&mut self, interrupt: Arc<AtomicBool>) {
        self.interrupt = interrupt;
    }

    /// Whether an interrupt ends the retries of an operation that began at `started_at`.
    pub(crate) fn is_interrupted(&self, started_at: Instant) -> bool {
        self.interrupt.load(Ordering::Relaxed) && started_at.elapsed() > INTERRUPT_GRACE
    }

    /// Calls `attempt` until it succeeds, fails permanently, or the request timeout has passed since the first call.
    /// Metadata is refreshed between attempts, so that broker ids resolve to current addresses.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub fn retrying<T>(&mut self, mut attempt: impl FnMut(&mut Client) -> Result<T, Error>) -> Result<T, Error> {
        let mut value = None;
        self.retry(&mut |client| attempt(client).map(|result| value = Some(result)))?;
        Ok(value.unwrap_or_else(|| unreachable!("the successful attempt stored its result")))
    }

    /// Not generic, so that all callers share one copy of the loop.
    fn retry(&mut self, attempt: &mut dyn FnMut(&mut Client) -> Result<(), Error>) -> Result<(), Error> {
        let started_at = Instant::now();
        let deadline = started_at + self.settings().request_timeout;
        let mut backoff = BACKOFF_MIN;
        let mut progress = None;
        loop {
            match attempt(self) {
                Err(error) if self.is_interrupted(started_at) => return Err(error),
                Err(error) if self.should_retry(&error, started_at) && Instant::now() + backoff < deadline => {
                    let progress = progress.get_or_insert_with(|| Progress::begin(self.settings().signs, ""));
                    progress.set_message(format!("{error}; trying again"));
                    std::thread::sleep(backoff);
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                    // If the refresh fails, the next attempt reports a more specific error.
                    let _ = self.metadata(Topics::None);
                }
                outcome => return outcome,
            }
        }
    }

    /// Calls `attempt` with `cluster`, and again with fresh metadata if a leader has died or reports that it no longer
    /// leads. `failed` returns the topic, partition and error of a failed result. It does not wait for a partition that
    /// has no leader.
    pub fn following_leaders<R>(
        &mut self,
        cluster: &Cluster,
        mut attempt: impl FnMut(&mut Client, &Cluster) -> Result<Vec<R>, Error>,
        failed: impl Fn(&R) -> Option<(&str, i32, &Error)>,
    ) -> Result<Vec<R>, Error> {
        use ErrorCode::{NotLeaderOrFollower, OffsetNotAvailable, UnknownTopicOrPartition};
        let names: Vec<&str> = cluster.topics.iter().map(|topic| topic.name.as_str()).collect();
        let moved = |what: String| Error::refused(NotLeaderOrFollower, what);
        let (mut is_first, mut last) = (true, None);
        let outcome = self.retrying(|client| {
            let cluster =
                if std::mem::take(&mut is_first) { cluster } else { &client.metadata(Topics::Named(&names))? };
            let rows = match attempt(client, cluster) {
                Err(Error::UnknownBroker { id, .. }) => return Err(moved(format!("broker {id}"))),
                rows => last.insert(rows?),
            };
            let stale = rows.iter().filter_map(&failed).find(|(topic, partition, error)| {
                matches!(error.code(), Some(NotLeaderOrFollower | OffsetNotAvailable | UnknownTopicOrPartition))
                    && cluster.leader(topic, *partition).is_ok()
            });
            stale.map_or(Ok(()), |(topic, partition, _)| Err(moved(format!("{topic}-{partition}"))))
        });
        // If the retries run out, the last results are returned with their per-partition errors.
        last.map_or_else(|| outcome.map(|()| Vec::new()), Ok)
    }

    fn should_retry(&self, error: &Error, started_at: Instant) -> bool {
        match error {
            // An advertised broker may have just died. Another one can take over once the controller has fenced it.
            Error::Unreachable(Unreachable { named_by_cluster: true, .. }) => {
                self.has_several_brokers() && started_at.elapsed() < FAILOVER_TIMEOUT
            }
            error => error.is_retriable(),
        }
    }
}
