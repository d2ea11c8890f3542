//! Decides what a shard logs when its followers have stopped fetching. After a pause of the process every follower looks silent,
//! through no fault of the network. The leadership transfer itself is in `partition/replication/reports.rs`.

use crate::limits::REPLICA_CHECK_MS;
use crate::settings::ClusterSettings;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// This shard has not run for so many milliseconds.
    Pause(u64),
    Network,
}

/// Call [`Silence::handle_check`] at the start of each replica check, and [`Silence::handle_transfer`] if that requests a new
/// transfer. Times are in monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Silence {
    checked_ms: Option<u64>,
    /// The length and the end of the last pause.
    pause: Option<(u64, u64)>,
    /// Until then, further transfers belong to the event that has been logged.
    event_end_ms: u64,
}

impl Silence {
    /// Returns the time since the last check, if it is long enough for the controller to fence this broker.
    pub(super) fn handle_check(&mut self, cluster: &ClusterSettings, now_ms: u64) -> Option<u64> {
        let paused_ms = now_ms.saturating_sub(self.checked_ms.replace(now_ms)?);
        if paused_ms < REPLICA_CHECK_MS + cluster.session_timeout_ms {
            return None;
        }
        (self.pause, self.event_end_ms) = (Some((paused_ms, now_ms)), 0);
        Some(paused_ms)
    }

    /// Returns the cause for the first transfer of an event. Partitions time out one after another, over several checks.
    pub(super) fn handle_transfer(&mut self, cluster: &ClusterSettings, now_ms: u64) -> Option<Cause> {
        let timeout_ms = cluster.peer_timeout_ms();
        if now_ms < std::mem::replace(&mut self.event_end_ms, now_ms + timeout_ms) {
            return None;
        }
        let pause = self.pause.filter(|(_, end_ms)| now_ms < end_ms + timeout_ms);
        Some(pause.map_or(Cause::Network, |(paused_ms, _)| Cause::Pause(paused_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_has_one_message_and_only_a_running_shard_blames_the_network() {
        let (cluster, mut silence) = (&ClusterSettings::new(&Default::default()), Silence::default());
        let (mut pauses, mut causes) = (Vec::new(), Vec::new());

        // The process is paused from 160 to 200 s. The followers are cut off before and after that.
        for now_ms in (100_000..=160_000).chain(200_000..300_000).filter(|ms| ms % REPLICA_CHECK_MS == 0) {
            pauses.extend(silence.handle_check(cluster, now_ms));
            if matches!(now_ms / 1_000, 130..=131 | 200..=201 | 260..=261) {
                causes.extend(silence.handle_transfer(cluster, now_ms));
            }
        }
        assert_eq!((pauses, causes), (vec![40_000], vec![Cause::Network, Cause::Pause(40_000), Cause::Network]));
    }
}
