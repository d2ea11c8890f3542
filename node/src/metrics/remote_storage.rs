//! The series of tiered storage. A node without a bucket has none.

use super::probe::Supplement;
use broker::internal::RemoteStats;
use console::exposition::Exposition;
use console::exposition::Kind::{Counter, Gauge};
use std::sync::atomic::Ordering::Relaxed;
use tiering::counters::Counters;

type Size = (&'static str, &'static str, fn(&RemoteStats) -> u64);

/// Each counts the partitions that this node leads, so that the sum over a cluster counts every partition once.
const SIZES: [Size; 3] = [
    ("ringlog_remote_bytes", "Records in the bucket, of the partitions that this node leads.", |it| it.remote_bytes),
    ("ringlog_remote_pending_upload_bytes", "Sealed segments of those partitions that are not uploaded yet.", |it| {
        it.pending_upload_bytes
    }),
    (
        "ringlog_remote_set_aside_bytes",
        "Records in the bucket that an unclean election removed from their log.",
        |it| it.set_aside_bytes,
    ),
];

pub(super) fn families(counters: &Counters, shards: &[Supplement], out: &mut Exposition<'_>) {
    out.family("ringlog_remote_requests_total", Counter, "Calls to the bucket, including retries.");
    for (operation, calls) in counters.by_operation() {
        out.series(&[("operation", &operation)], calls.requests.load(Relaxed));
    }
    out.family("ringlog_remote_request_failures_total", Counter, "Calls that timed out, failed or were refused.");
    for (operation, calls) in counters.by_operation() {
        out.series(&[("operation", &operation)], calls.failures.load(Relaxed));
    }
    out.family("ringlog_remote_uploaded_bytes_total", Counter, "Bytes written to the bucket.")
        .series(&[], counters.uploaded_bytes.load(Relaxed));
    out.family("ringlog_remote_downloaded_bytes_total", Counter, "Bytes read from the bucket.")
        .series(&[], counters.downloaded_bytes.load(Relaxed));

    for (name, help, value) in SIZES {
        let total = shards.iter().map(|shard| value(&shard.remote)).fold(0, u64::saturating_add);
        out.family(name, Gauge, help).series(&[], total);
    }

    let failing_ms = shards.iter().map(|shard| shard.bucket_failing_ms).max().unwrap_or(0);
    out.family("ringlog_remote_failing_seconds", Gauge, "How long requests to the bucket have been failing, or 0.")
        .series(&[], failing_ms as f64 / 1000.0);
}
