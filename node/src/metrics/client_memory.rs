//! The metrics of the memory that the broker holds for clients, and of its limits.

use super::probe::Readings;
use broker::internal::MemoryUsage;
use console::exposition::Exposition;
use console::exposition::Kind::Gauge;

type Family = (&'static str, &'static str, fn(&MemoryUsage) -> usize);

const FAMILIES: [Family; 2] = [
    ("ringlog_client_memory_bytes", "Estimated memory that clients hold, by the setting that limits it.", |it| {
        it.used_bytes
    }),
    (
        "ringlog_client_memory_limit_bytes",
        "The shard's share of that setting. Shard 0 reports the group.* settings for the whole node.",
        |it| it.max_bytes,
    ),
];

pub(super) fn families(readings: &Readings, out: &mut Exposition<'_>) {
    for (name, help, value) in FAMILIES {
        out.family(name, Gauge, help);
        for (shard, supplement) in readings.supplements.iter().enumerate() {
            for usage in &supplement.client_memory {
                out.series(&[("shard", &shard), ("setting", &usage.limit.key())], value(usage));
            }
        }
    }
}
