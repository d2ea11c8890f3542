//! The metrics of share consumers on this node. Share group lag is a cluster-wide metric, which the `console` crate
//! exposes.

use super::probe::Readings;
use broker::counters::ShareCounters;
use console::exposition::Exposition;
use console::exposition::Kind::{self, Counter, Gauge};

type Family = (&'static str, Kind, &'static str, fn(&ShareCounters) -> u64);

const FAMILIES: [Family; 9] = [
    ("ringlog_share_sessions", Gauge, "Share sessions.", |it| it.sessions),
    ("ringlog_share_partitions", Gauge, "Loaded share partitions.", |it| it.partitions),
    ("ringlog_share_in_flight_records", Gauge, "Offsets from each start offset to the last delivered.", |it| {
        it.in_flight
    }),
    ("ringlog_share_acquired_records_total", Counter, "Deliveries to share consumers.", |it| it.acquired),
    ("ringlog_share_lock_timeouts_total", Counter, "Records whose acquisition lock expired.", |it| it.lock_timeouts),
    ("ringlog_share_state_writes_total", Counter, "Writes to share coordinators.", |it| it.state_writes),
    ("ringlog_share_state_write_failures_total", Counter, "Failed writes to share coordinators.", |it| {
        it.failed_state_writes
    }),
    ("ringlog_share_dead_letters_total", Counter, "Records written to dead-letter topics.", |it| it.dead_letters),
    ("ringlog_share_dropped_dead_letters_total", Counter, "Records archived without their dead letter.", |it| {
        it.dropped_dead_letters
    }),
];

pub(super) fn families(readings: &Readings, out: &mut Exposition<'_>) {
    let shards = || readings.supplements.iter().map(|it| &it.shares);
    for (name, kind, help, value) in FAMILIES {
        out.family(name, kind, help).series(&[], shards().map(value).fold(0, u64::saturating_add));
    }

    out.family("ringlog_share_acknowledged_records_total", Counter, "Records acknowledged by share consumers.");
    for (index, kind) in ["gap", "accept", "release", "reject", "renew"].iter().enumerate() {
        out.series(&[("type", kind)], shards().map(|it| it.acknowledged[index]).sum::<u64>());
    }
}
