//! Trying again for a bounded time what may work a moment later: an election, a coordinator that still loads.

use super::{Client, Cluster, Error, Topics, Unreachable};
use crate::progress::Progress;
use protocol::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The first pause between two attempts; each is twice the one before, up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// For so long a cluster may go on naming a broker that has died: Kafka's `broker.session.timeout.ms`, and a heartbeat.
const FAILOVER: Duration = Duration::from_secs(12);
/// How long an operation is retried even if interrupted, so that a clean shutdown survives a stale connection.
const INTERRUPT_GRACE: Duration = Duration::from_secs(1);

impl Client {
    /// Once `interrupt` is set, an operation that has been retried for a second fails with its last error.
    pub fn stop_retrying_on(&mut self, interrupt: Arc<AtomicBool>) {
        self.interrupt = interrupt;
    }

    /// Whether an interrupt ends the retries of an operation that started at `begun`.
    pub(crate) fn is_interrupted(&self, begun: Instant) -> bool {
        self.interrupt.load(Ordering::Relaxed) && begun.elapsed() > INTERRUPT_GRACE
    }

    /// Calls `attempt` until it succeeds, fails for good, or the request timeout has passed since the first call. Metadata is
    /// asked anew in between, so that a broker id stands for its present address.
    ///
    /// # Errors
    /// The last attempt's.
    pub fn retrying<T>(&mut self, mut attempt: impl FnMut(&mut Client) -> Result<T, Error>) -> Result<T, Error> {
        let mut value = None;
        self.retry(&mut |client| attempt(client).map(|result| value = Some(result)))?;
        Ok(value.unwrap_or_else(|| unreachable!("the successful attempt stored its result")))
    }

    /// Not generic, so that all callers share one copy of the loop.
    fn retry(&mut self, attempt: &mut dyn FnMut(&mut Client) -> Result<(), Error>) -> Result<(), Error> {
        let begun = Instant::now();
        let end = begun + self.settings().request_timeout;
        let mut pause = PAUSE_MIN;
        let mut progress = None;
        loop {
            match attempt(self) {
                Err(error) if self.is_interrupted(begun) => return Err(error),
                Err(error) if self.may_pass(&error, begun) && Instant::now() + pause < end => {
                    let progress = progress.get_or_insert_with(|| Progress::begin(self.settings().signs, ""));
                    progress.say(format!("{error}; trying again"));
                    std::thread::sleep(pause);
                    pause = (pause * 2).min(PAUSE_MAX);
                    // If this fails the next attempt says so better.
                    let _ = self.metadata(Topics::None);
                }
                outcome => return outcome,
            }
        }
    }

    /// Asks the leaders in `cluster` by `attempt`, and those of a newer picture if one has died or a row says that it leads no
    /// longer. `failed` gives the topic, the partition and the error of a row that has one. A partition without a leader is not
    /// waited for.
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
        // When the time is up, the rows that failed fail alone.
        last.map_or_else(|| outcome.map(|()| Vec::new()), Ok)
    }

    fn may_pass(&self, error: &Error, begun: Instant) -> bool {
        match error {
            Error::Unreachable(Unreachable { named_by_cluster: true, .. }) => {
                self.has_several_brokers() && begun.elapsed() < FAILOVER
            }
            error => error.is_retriable(),
        }
    }
}
