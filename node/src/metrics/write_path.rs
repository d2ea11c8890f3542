//! The metrics of each shard's write path, read cache and event loop.

use super::probe::Supplement;
use console::exposition::Exposition;
use console::exposition::Kind::{Counter, Gauge, Histogram};
use engine::internal::{FlushStats, LatencyHistogram};

type Named<F> = (&'static str, &'static str, F);
type Count<T> = fn(&T) -> u64;
type HistogramOf = fn(&Supplement) -> &LatencyHistogram;

const PLANS: [(&str, Count<FlushStats>); 8] = [
    ("journal", |it| it.journaled),
    // This label means that the journal was bypassed, with or without `O_DIRECT`.
    ("direct", |it| it.to_segment),
    ("cache", |it| it.cached),
    ("wait_commit", |it| it.flush_waits),
    ("wait_batches", |it| it.batch_waits),
    ("wait_allocation", |it| it.allocation_waits),
    ("wait_journal", |it| it.journal_waits),
    ("wait_write_back", |it| it.write_back_waits),
];

const COUNTERS: [Named<Count<Supplement>>; 4] = [
    ("ringlog_write_backs_total", "Write-backs from the journal or the page cache to a segment.", |it| {
        it.commits.write_backs
    }),
    ("ringlog_journal_refusals_total", "Commits that a full or failed journal did not take.", |it| {
        it.commits.journal_refusals
    }),
    ("ringlog_cross_shard_messages_total", "Messages to other shards.", |it| it.messages),
    ("ringlog_cross_shard_wakeups_total", "Sleeping shards that were woken for those messages.", |it| it.wakeups),
];

const HISTOGRAMS: [Named<HistogramOf>; 2] = [
    ("ringlog_commit_duration_seconds", "Latency of the disk operations that acknowledgements wait for.", |it| {
        &it.commits.latency
    }),
    ("ringlog_event_loop_duration_seconds", "Time of one event loop iteration, without its wait.", |it| &it.turn_times),
];

pub(super) fn families(shards: &[Supplement], out: &mut Exposition<'_>) {
    out.family("ringlog_commit_plans_total", Counter, "Decisions of the commit policy, by outcome.");
    for (shard, it) in shards.iter().enumerate() {
        PLANS.iter().for_each(|(plan, count)| _ = out.series(&[("shard", &shard), ("plan", plan)], count(&it.commits)));
    }

    for (name, help, count) in COUNTERS {
        out.family(name, Counter, help);
        shards.iter().enumerate().for_each(|(shard, it)| _ = out.series(&[("shard", &shard)], count(it)));
    }

    out.family("ringlog_read_cache_bytes", Gauge, "Memory in the read cache, borrowed or not.");
    for (shard, it) in shards.iter().enumerate() {
        out.series(&[("shard", &shard)], it.read_cache_bytes as u64);
    }

    for (name, help, histogram) in HISTOGRAMS {
        out.family(name, Histogram, help);
        for (shard, histogram) in shards.iter().map(histogram).enumerate() {
            let buckets = histogram.buckets().map(|(bound, count)| (bound.as_secs_f64(), count));
            out.histogram(&[("shard", &shard)], buckets, histogram.overflow(), histogram.sum().as_secs_f64());
        }
    }
}
